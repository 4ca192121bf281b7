/**
 * The ticket shop on three processes under load. Each is killed in turn, and then all at once;
 * `TEST_SCALE=10` does that ten times.
 *
 * How long the work of a killed process waits depends on the machine, so it is printed and not checked.
 */
import { ClusterMachine, RaftRunner } from "@effect-raft/workflows"
import * as Caller from "@effect-raft/core/Caller"
import { RaftNode } from "@effect-raft/core/RaftNode"
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import { expect } from "@effect/vitest"
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import * as Schedule from "effect/Schedule"
import { scaled } from "../../tools/vitest/Scale.ts"
import { App, machines } from "../../examples/shop-workflow/App.ts"
import { Providers } from "../../examples/shop/src/Jobs.ts"
import { Shop } from "../../examples/shop/src/Shop.ts"
import * as ClusterPlan from "@effect-raft/cli/cluster/ClusterPlan"
import * as Ports from "@effect-raft/cli/cluster/Ports"
import {
  compileCache,
  type Running,
  scenario,
  start,
  startExample,
  temporaryDirectory,
  until
} from "../support/Command.ts"
import * as Http from "../support/Http.ts"
import * as InProcess from "../support/InProcess.ts"

const rounds = scaled(1, 1)
const backupCount = Math.min(10, scaled(10, 2))

const portOffsets = [0, 10, 20, 30].flatMap((kind) => [1, 2, 3, 4].map((n) => kind + n))
/** The ports of the restored nodes and their runners follow those of the shop. */
const restoredOffsets = Array.from({ length: 2 * backupCount }, (_, at) => 40 + at)
const reservePorts = Ports.reserve((base) =>
  [...portOffsets, ...restoredOffsets].map((offset) => base + offset)
)

/** A call of a provider. */
interface Call {
  readonly orderId: number
  readonly key: string
}

const parseCalls = (processes: ReadonlyArray<Running>, verb: "charges" | "mails"): ReadonlyArray<Call> =>
  processes
    .flatMap(({ stdout }) =>
      Array.from(stdout().matchAll(new RegExp(`${verb} order (\\d+) with key (.+)\n`, "g")))
    )
    .map(([, orderId, key]) => ({ orderId: Number(orderId), key: key! }))

const countKeys = (calls: ReadonlyArray<Call>, orderId: number | null) =>
  new Set(calls.filter((call) => call.orderId === orderId).map(({ key }) => key)).size

const command = (...args: Array<string>) =>
  Effect.map(InProcess.run(args), ({ code, errorLines, outputLines }) => {
    expect(code, errorLines.join("\n")).toBe(0)
    return outputLines.join("\n")
  })

const asAnn = Effect.provideService(Caller.Current, Caller.web("ann"))

const readPaid = (shop: Shop["Service"]) =>
  Effect.map(asAnn(shop.Orders()), (orders) =>
    orders.filter(({ status }) => status === "paid").map(({ orderId }) => orderId)
  )

/**
 * Waits until every hold is released or sold, and returns the seats. Those with a timer in `stillHeld` are
 * left out.
 */
const awaitSettled = (shop: Shop["Service"], stillHeld: ReadonlyArray<string | null> = []) =>
  Effect.repeat(
    Effect.map(shop.Seats(), (seats) => seats.filter(({ seat }) => !stillHeld.includes(`hold ${seat}`))),
    {
      until: (seats) => seats.every(({ status }) => status === "sold"),
      schedule: Schedule.spaced("250 millis")
    }
  )

interface Backup {
  readonly file: string
  /** The orders that were acknowledged before it began. */
  readonly orders: ReadonlyArray<number>
  /** The charges until it was complete. */
  readonly charges: ReadonlyArray<Call>
}

/**
 * Restores a backup into one node in this process, lets the shop finish its work, and returns how many orders
 * were unpaid.
 */
const checkBackup = Effect.fnUntraced(function* ({ charges, file, orders }: Backup, port: number) {
  const [directory, address] = [`${file}.restored`, `127.0.0.1:${port}`]
  yield* command("restore", file, "--directory", directory, "--node-id", "n1", "--member", `n1=${address}`)
  const config = { requestTimeout: "1 minute" } as const
  const node = yield* Layer.build(
    NodeRaft.layer(machines, { nodeId: "n1", members: { n1: address }, directory, config })
  )
  const shop = yield* Effect.provide(Shop, node)
  const restored = yield* asAnn(shop.Orders())
  // A backup between a customer's Hold and Checkout has a hold that lasts for minutes. Its timer must be
  // there.
  const timers = yield* Effect.provide(
    RaftNode.use(({ scheduled }) => scheduled({ limit: 10_000 })),
    node
  )
  const stillHeld = timers.filter(({ dueMillis }) => dueMillis > Date.now() + 10_000).map(({ key }) => key)

  const allCharges = [...charges]
  const providers = Layer.succeed(Providers, {
    // The lookup finds nothing, so that each repeated charge shows its key.
    isCharged: () => Effect.succeed(false),
    charge: (orderId, key) => Effect.sync(() => allCharges.push({ orderId, key })).pipe(Effect.as("paid")),
    mail: () => Effect.void
  })
  const runner = RaftRunner.layer({
    runner: `127.0.0.1:${port + 1}`,
    sharding: { shardLockExpiration: "6 seconds" }
  })
  yield* Effect.provide(Layer.build(Layer.fresh(Layer.provide(App, [runner, providers]))), node)
  yield* awaitSettled(shop, stillHeld)
  const sold = yield* readPaid(shop)
  expect(sold).toEqual(restored.map(({ orderId }) => orderId))
  expect(sold).toEqual(expect.arrayContaining([...orders]))
  expect(sold.filter((orderId) => countKeys(allCharges, orderId) !== 1)).toEqual([])
  return restored.filter(({ status }) => status === "paying").length
}, Effect.scoped)

const all = [1, 2, 3]

/** Starts the shop's three processes, and returns the means to control and observe them. */
const startCluster = Effect.gen(function* () {
  const [directory, base] = [yield* temporaryDirectory, yield* reservePorts]
  const address = (offset: number) => `127.0.0.1:${base + offset}`
  const url = (n: number) => `http://${address(30 + n)}`
  /** Every process that was started, with those that were killed. */
  const processes: Array<Running> = []
  const running = new Map<number, Running>()
  const startNode = Effect.fnUntraced(function* (n: number) {
    const process = yield* startExample(directory, "examples/shop-workflow/node.ts", [`n${n}`, String(base)])
    processes.push(process)
    running.set(n, process)
  })
  const kill = Effect.fnUntraced(function* (numbers: ReadonlyArray<number>) {
    for (const n of numbers) running.get(n)!.kill("SIGKILL")
    for (const n of numbers) yield* running.get(n)!.ended
  })
  /** Waits until the process charges a further order, and returns that. */
  const awaitCharge = Effect.fnUntraced(function* (n: number) {
    const charges = () => parseCalls([running.get(n)!], "charges")
    const before = charges().length
    yield* until(Effect.sync(() => charges().length > before))
    return charges().at(-1)!.orderId
  })
  const connect = (numbers: ReadonlyArray<number>) =>
    Layer.build(
      NodeRaft.layerClient(machines, {
        endpoints: numbers.map((n) => address(10 + n)),
        timeout: "2 minutes"
      })
    )

  yield* Effect.forEach(all, startNode)
  const shop = yield* Effect.provide(Shop, yield* connect(all))
  return { directory, base, address, url, processes, startNode, kill, awaitCharge, connect, shop }
})

type Cluster = Effect.Success<typeof startCluster>

/** Customers buy seats until `stop`. Every third one leaves, and that hold must expire. */
const startCustomers = Effect.fnUntraced(function* (shop: Shop["Service"]) {
  const orders: Array<number> = []
  let [holds, isOpen] = [0, true]
  const customer = Effect.gen(function* () {
    const hold = { seat: `${++holds}` }
    if (holds % 3 === 0) return yield* shop.Hold({ ...hold, seconds: 2 })
    yield* shop.Hold(hold)
    orders.push(yield* shop.Checkout(hold))
  }).pipe(asAnn, Effect.repeat({ while: () => isOpen, schedule: Schedule.spaced("500 millis") }))
  yield* shop.StartSession({ guest: "ann" })
  // So each backup has a long hold.
  yield* asAnn(shop.Hold({ seat: "undecided" }))
  const load = yield* Effect.forkChild(Effect.all([customer, customer, customer], { concurrency: 3 }))
  const stop = Effect.gen(function* () {
    isOpen = false
    yield* Fiber.join(load)
    yield* shop.Release({ seat: "undecided" })
  })
  return { orders, countHolds: () => holds, stop }
})

type Customers = Effect.Success<ReturnType<typeof startCustomers>>

/** Kills processes during a payment, restarts them, and reports how long that order took to finish. */
const killDuringPayment = Effect.fnUntraced(function* (
  { awaitCharge, kill, processes, startNode }: Cluster,
  victims: ReadonlyArray<number>
) {
  const orderId = yield* awaitCharge(victims[0]!)
  const killedMillis = performance.now()
  yield* kill(victims)
  if (victims === all) yield* Effect.forEach(all, startNode)
  yield* until(Effect.sync(() => countKeys(parseCalls(processes, "mails"), orderId) > 0))
  const seconds = ((performance.now() - killedMillis) / 1000).toFixed(1)
  yield* Console.log(
    `n${victims.join(", n")} killed: a workflow from there, with its timer of 1 s, ended after ${seconds} s`
  )
  if (victims !== all) yield* startNode(victims[0]!)
})

/** Kills each process in turn and then all at once. Returns the backups that it takes between the kills. */
const killAndBackUp = Effect.fnUntraced(function* (cluster: Cluster, { orders }: Customers) {
  const { awaitCharge, directory, processes, url } = cluster
  const backups: Array<Backup> = []
  const backUp = Effect.fnUntraced(function* (n: number) {
    yield* awaitCharge(n)
    const [file, before] = [`${directory}/${backups.length}.backup`, [...orders]]
    yield* command("backup", file, "--endpoint", url(n))
    backups.push({ file, orders: before, charges: parseCalls(processes, "charges") })
  })

  const faults = Array.from({ length: rounds }, () => [[1], [2], [3], all]).flat()
  for (const [at, victims] of faults.entries()) {
    // All are runners with work, so the others are a quorum.
    yield* Effect.forEach(all, awaitCharge, { concurrency: 3 })
    while (backups.length < (backupCount * (at + 1)) / faults.length) yield* backUp(1 + (backups.length % 3))
    yield* killDuringPayment(cluster, victims)
  }
  yield* Effect.forEach(all, awaitCharge, { concurrency: 3 })
  return backups
})

/** Checks that each order is paid, and was charged and mailed with one key. */
const checkOrders = Effect.fnUntraced(function* (
  { processes, shop }: Cluster,
  { countHolds, orders }: Customers
) {
  expect(new Set(yield* readPaid(shop))).toEqual(new Set(orders))
  yield* until(
    Effect.sync(
      () => new Set(parseCalls(processes, "mails").map(({ orderId }) => orderId)).size === orders.length
    )
  )
  for (const verb of ["charges", "mails"] as const) {
    const calls = parseCalls(processes, verb)
    expect(orders.filter((orderId) => countKeys(calls, orderId) !== 1)).toEqual([])
    yield* Console.log(`${countHolds()} holds, ${orders.length} orders, ${calls.length} ${verb}`)
  }
})

const replaceN1WithN4 = Effect.fnUntraced(function* ({ address, kill, startNode, url }: Cluster) {
  yield* startNode(4)
  yield* kill([1])
  const voters = [2, 3, 4].map((n) => `n${n}=${address(n)}`)
  yield* until(Effect.isSuccess(Http.request("GET", `${url(4)}/readyz`)))
  yield* command("member", "replace", ...voters, "--remove", "n1", "--endpoint", `${url(2)},${url(3)}`)
  yield* Http.awaitReady(url(4))
})

/** Checks that n4 answers for both machines, to operators and from its own state. */
const checkN4 = Effect.fnUntraced(function* (
  { address, connect, url }: Cluster,
  { orders }: Customers,
  seats: Effect.Success<ReturnType<typeof awaitSettled>>
) {
  const status = yield* command("status", "--endpoint", url(4))
  const metrics = (yield* Http.request("GET", `${url(4)}/metrics`)).text
  for (const { key } of machines) {
    expect(status).toContain(key)
    expect(metrics).toContain(`machine="${key}"`)
  }
  expect(metrics).toContain("cluster_workflows{")
  expect((yield* Http.request("GET", `${url(4)}/workflows`)).text).toContain("Payment")
  expect(yield* command("workflows", "list", "--endpoint", `raft://${address(14)}`)).toContain("Payment")
  const stale = { consistency: "stale" } as const
  yield* Effect.gen(function* () {
    expect(yield* (yield* Shop).Seats(undefined, stale)).toEqual(seats)
    const counts = yield* (yield* ClusterMachine).CountWorkflows(undefined, stale)
    expect(counts.reduce((sum, { count }) => sum + count, 0)).toBe(orders.length)
  }).pipe(Effect.provide(yield* connect([4])))
})

/** Checks every backup, and that at least one of them has caught a payment under way. */
const checkBackups = Effect.fnUntraced(function* ({ base }: Cluster, backups: ReadonlyArray<Backup>) {
  const unpaid = yield* Effect.forEach(
    backups,
    (backup, at) => checkBackup(backup, base + restoredOffsets[2 * at]!),
    {
      concurrency: "unbounded"
    }
  )
  yield* Console.log(
    `${backups.length} backups restored; payments that were under way in each: ${unpaid.join(" ")}`
  )
  expect(Math.max(...unpaid)).toBeGreaterThan(0)
})

scenario(
  "the shop: through kills, backups and a replaced member, each hold ends and each order is charged with one key",
  () =>
    Effect.gen(function* () {
      const cluster = yield* startCluster
      const customers = yield* startCustomers(cluster.shop)
      const backups = yield* killAndBackUp(cluster, customers)
      yield* customers.stop

      const seats = yield* awaitSettled(cluster.shop)
      yield* checkOrders(cluster, customers)

      yield* replaceN1WithN4(cluster)
      yield* checkN4(cluster, customers, seats)

      yield* cluster.kill([2, 3, 4])
      yield* checkBackups(cluster, backups)
    }),
  rounds * 240_000
)

scenario("up --program: the shop gets a fourth node, and its processes end when `up` is killed", () =>
  Effect.gen(function* () {
    const base = yield* Effect.orDie(Ports.reserve((from) => ClusterPlan.portsFrom(from, 4)))
    const program = `${import.meta.dirname}/../../examples/shop/src/node.ts`
    const place = ["--directory", yield* temporaryDirectory, "--base-port", `${base}`]
    const up = yield* start(["up", "--program", program, ...place], "", {
      env: { NODE_COMPILE_CACHE: compileCache }
    })
    const url = (offset: number) => `http://127.0.0.1:${base + offset}`
    const post = (to: string, json: object) =>
      Effect.promise(async () => {
        const headers = { "content-type": "application/json" }
        const response = await fetch(to, { method: "POST", headers, body: JSON.stringify(json) })
        return `${response.status} ${await response.text()}`
      })
    for (const n of [1, 2, 3]) yield* up.waitForOutput(new RegExp(`^n${n} .*(leader|follower)`, "im"))

    expect(yield* post(`${url(100)}/faults`, { _tag: "Add" })).toBe("204 ")
    expect(yield* post(`${url(100)}/faults`, { _tag: "Cut", links: [["n1", "n2"]] })).toMatch(
      /^409 .*--program/
    )
    yield* Http.awaitListening(url(304))
    const hold = yield* Http.logInToShop(url(304))
    expect(yield* hold("A1")).toBe("204 ")
    // On a real socket, the response arrives although the body is not read to its end.
    expect(yield* hold("x".repeat(2_000_000))).toMatch(/^413 .*The body is too large/)

    up.kill("SIGKILL")
    yield* until(Effect.map(Ports.taken(ClusterPlan.portsFrom(base, 4)), (taken) => taken.length === 0))
  })
)

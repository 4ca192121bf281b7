/**
 * Tests the ticket shop of the examples in real processes.
 *
 * A customer _holds_ a seat, and a timer releases it unless the customer checks out first. A checkout creates
 * an order, which is then charged and confirmed by mail. The _providers_ for payment and mail are fakes that
 * only log each call with its idempotency key. A crash may repeat a call, and that is harmless if the key is
 * the same. So the tests count the different keys of an order, and not its calls.
 *
 * The first test runs `examples/shop-workflow`, in which each payment is a durable workflow. Every process is
 * both a Raft node and a _runner_, which executes a share of the workflows. Under load, each process is
 * killed in turn, and then all at once; `TEST_SCALE=10` does that ten times. How long the work of a killed
 * process waits depends on the host, so that time is printed and not checked.
 *
 * The second test runs the plain shop of `examples/shop` with `effect-raft up --program`.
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
import { type Running, scenario, start, startExample, temporaryDirectory, until } from "../support/Command.ts"
import * as Http from "../support/Http.ts"
import * as InProcess from "../support/InProcess.ts"

/** In one round, each process is killed in turn, and then all at once. */
const rounds = scaled(1, 1)
/** The number of backups in all rounds together: one before each kill, but at most ten. */
const backupCount = Math.min(10, 4 * rounds)

/** As in `examples/shop-workflow/node.ts`, node n has the base port plus n plus each of these offsets. */
const offsetOf = { raft: 0, clients: 10, runner: 20, http: 30 }
const portOffsets = Object.values(offsetOf).flatMap((offset) => [1, 2, 3, 4].map((n) => offset + n))
/** After those come two ports for each restored backup: one for its node, and one for its runner. */
const restoredOffsets = Array.from({ length: 2 * backupCount }, (_, index) => 40 + index)
const reservePorts = Ports.reserve((base) =>
  [...portOffsets, ...restoredOffsets].map((offset) => base + offset)
)

/** A call of a provider, with its idempotency key. */
interface Call {
  readonly orderId: number
  readonly key: string
}

/** Returns the calls of one provider that these processes have logged. */
const parseCalls = (processes: ReadonlyArray<Running>, verb: "charges" | "mails"): ReadonlyArray<Call> =>
  processes
    .flatMap(({ stdout }) =>
      Array.from(stdout().matchAll(new RegExp(`${verb} order (\\d+) with key (.+)\n`, "g")))
    )
    .map(([, orderId, key]) => ({ orderId: Number(orderId), key: key! }))

/** The number of different keys among the calls for this order. */
const countKeys = (calls: ReadonlyArray<Call>, orderId: number | null) =>
  new Set(calls.filter((call) => call.orderId === orderId).map(({ key }) => key)).size

/** Runs the `effect-raft` CLI, asserts that it succeeds, and returns its output. */
const runCli = (...args: Array<string>) =>
  Effect.map(InProcess.run(args), ({ code, errorLines, outputLines }) => {
    expect(code, errorLines.join("\n")).toBe(0)
    return outputLines.join("\n")
  })

/** Makes calls as the guest "ann". All customers use this name, so her orders are all the orders. */
const asAnn = Effect.provideService(Caller.Current, Caller.web("ann"))

const readPaidOrderIds = (shop: Shop["Service"]) =>
  Effect.map(asAnn(shop.Orders()), (orders) =>
    orders.filter(({ status }) => status === "paid").map(({ orderId }) => orderId)
  )

/**
 * Waits until every held seat has been released or sold, and returns the sold seats. It ignores a seat if the
 * key of its timer, `hold <seat>`, is in `longTimerKeys`.
 */
const awaitSettled = (shop: Shop["Service"], longTimerKeys: ReadonlyArray<string | null> = []) =>
  Effect.repeat(
    Effect.map(Caller.asServer(shop.Seats()), (seats) =>
      seats.filter(({ seat }) => !longTimerKeys.includes(`hold ${seat}`))
    ),
    {
      until: (seats) => seats.every(({ status }) => status === "sold"),
      schedule: Schedule.spaced("250 millis")
    }
  )

/** A backup file, and what had happened in the cluster when it was taken. */
interface Backup {
  readonly file: string
  /** The orders that were acknowledged before the backup began. */
  readonly orders: ReadonlyArray<number>
  /** The charges that had been made when the backup was complete. */
  readonly charges: ReadonlyArray<Call>
}

/**
 * Restores a backup into one node in this process, lets the shop finish its work, and checks the orders.
 * Returns how many payments were under way in the backup. The node listens at `port`, and its runner at the
 * next one.
 */
const checkBackup = Effect.fnUntraced(function* ({ charges, file, orders }: Backup, port: number) {
  // Start the node without the application, and read what the backup contains.
  const directory = `${file}.restored`
  const address = `127.0.0.1:${port}`
  yield* runCli(
    "restore",
    file,
    "--run-jobs",
    "--directory",
    directory,
    "--node-id",
    "n1",
    "--member",
    `n1=${address}`
  )
  const config = { requestTimeout: "1 minute" } as const
  const node = yield* Layer.build(
    NodeRaft.layer(machines, { nodeId: "n1", members: { n1: address }, directory, config })
  )
  const shop = yield* Effect.provide(Shop, node)
  const restoredOrders = yield* asAnn(shop.Orders())
  // A hold lasts ten minutes by default, and nobody will check it out here, so we can't wait for its end.
  // Such holds are recognized by their timers. If a hold had lost its timer, `awaitSettled` would never
  // return.
  const timers = yield* Effect.provide(
    RaftNode.use(({ scheduled }) => scheduled({ limit: 10_000 })),
    node
  )
  const longTimerKeys = timers
    .filter(({ dueMillis }) => dueMillis > Date.now() + 10_000)
    .map(({ key }) => key)

  // Start the application. Its charges are added to those that the original cluster had made.
  const allCharges = [...charges]
  const providers = Layer.succeed(Providers, {
    // The lookup never finds an earlier payment, so a repeated charge reaches `charge`, and shows its key.
    isCharged: () => Effect.succeed(false),
    charge: (orderId, key) => Effect.sync(() => allCharges.push({ orderId, key })).pipe(Effect.as("paid")),
    mail: () => Effect.void
  })
  const runner = RaftRunner.layer({
    runner: `127.0.0.1:${port + 1}`,
    sharding: { shardLockExpiration: "6 seconds" }
  })
  yield* Effect.provide(Layer.build(Layer.fresh(Layer.provide(App, [runner, providers]))), node)
  yield* awaitSettled(shop, longTimerKeys)

  // Every restored order is paid, no acknowledged one is missing, and none was charged with a second key.
  const paid = yield* readPaidOrderIds(shop)
  expect(paid).toEqual(restoredOrders.map(({ orderId }) => orderId))
  expect(paid).toEqual(expect.arrayContaining([...orders]))
  expect(paid.filter((orderId) => countKeys(allCharges, orderId) !== 1)).toEqual([])
  return restoredOrders.filter(({ status }) => status === "paying").length
}, Effect.scoped)

/** The nodes with which the cluster starts. */
const allNodes = [1, 2, 3]

/** Starts the shop's three processes, and returns the means to control and observe them. */
const startCluster = Effect.gen(function* () {
  const directory = yield* temporaryDirectory
  const base = yield* reservePorts
  const address = (offset: number) => `127.0.0.1:${base + offset}`
  const url = (n: number) => `http://${address(offsetOf.http + n)}`
  /** Every process that was started, including those that were killed. */
  const processes: Array<Running> = []
  /** The latest process of each node. */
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
  /** Waits until node n charges another order, and returns that order's id. */
  const awaitCharge = Effect.fnUntraced(function* (n: number) {
    const charges = () => parseCalls([running.get(n)!], "charges")
    const before = charges().length
    yield* until(Effect.sync(() => charges().length > before))
    return charges().at(-1)!.orderId
  })
  /** Builds the services of both state machines, as a client that calls only these nodes. */
  const connect = (numbers: ReadonlyArray<number>) =>
    Layer.build(
      NodeRaft.layerClient(machines, {
        endpoints: numbers.map((n) => address(offsetOf.clients + n)),
        timeout: "2 minutes"
      })
    )

  yield* Effect.forEach(allNodes, startNode)
  const shop = yield* Effect.provide(Shop, yield* connect(allNodes))
  return { directory, base, address, url, processes, startNode, kill, awaitCharge, connect, shop }
})

type Cluster = Effect.Success<typeof startCluster>

/**
 * Starts three customers, who buy seats until `stop`. Every third hold is abandoned, and must expire.
 * `orders` collects the ids of the acknowledged orders.
 */
const startCustomers = Effect.fnUntraced(function* (shop: Shop["Service"]) {
  const orders: Array<number> = []
  let holds = 0
  let isOpen = true
  const customer = Effect.gen(function* () {
    holds += 1
    const hold = { seat: `${holds}` }
    const isAbandoned = holds % 3 === 0
    if (isAbandoned) return yield* shop.Hold({ ...hold, seconds: 2 })
    yield* shop.Hold(hold)
    orders.push(yield* shop.Checkout(hold))
  }).pipe(asAnn, Effect.repeat({ while: () => isOpen, schedule: Schedule.spaced("500 millis") }))
  yield* Caller.asServer(shop.StartSession({ guest: "ann" }))
  // This seat stays held until `stop`, so that each backup contains a long hold and its timer.
  yield* asAnn(shop.Hold({ seat: "undecided" }))
  const load = yield* Effect.forkChild(Effect.all([customer, customer, customer], { concurrency: 3 }))
  const stop = Effect.gen(function* () {
    isOpen = false
    yield* Fiber.join(load)
    yield* Caller.asServer(shop.Release({ seat: "undecided" }))
  })
  return { orders, countHolds: () => holds, stop }
})

type Customers = Effect.Success<ReturnType<typeof startCustomers>>

/**
 * Kills one node or all of them during a payment, and prints how long it takes until that order's mail is
 * sent. A single victim is restarted only afterwards, so another runner has to finish its workflow.
 */
const killDuringPayment = Effect.fnUntraced(function* (
  { awaitCharge, kill, processes, startNode }: Cluster,
  victims: ReadonlyArray<number>
) {
  const killsAll = victims.length === allNodes.length
  // After its charge, the workflow sleeps for a second, which leaves time for the kill.
  const orderId = yield* awaitCharge(victims[0]!)
  const killedMillis = performance.now()
  yield* kill(victims)
  if (killsAll) yield* Effect.forEach(allNodes, startNode)
  yield* until(Effect.sync(() => countKeys(parseCalls(processes, "mails"), orderId) > 0))
  const seconds = ((performance.now() - killedMillis) / 1000).toFixed(1)
  yield* Console.log(
    `n${victims.join(", n")} killed: a workflow from there, with its timer of 1 s, ended after ${seconds} s`
  )
  if (!killsAll) yield* startNode(victims[0]!)
})

/** Kills each process in turn and then all at once. Returns the backups that it takes between the kills. */
const killAndBackUp = Effect.fnUntraced(function* (cluster: Cluster, { orders }: Customers) {
  const { awaitCharge, directory, processes, url } = cluster
  const backups: Array<Backup> = []
  /** Backs up node n right after it has charged an order, to catch a payment that is under way. */
  const backUp = Effect.fnUntraced(function* (n: number) {
    yield* awaitCharge(n)
    const file = `${directory}/${backups.length}.backup`
    const ordersBefore = [...orders]
    yield* runCli("backup", file, "--endpoint", url(n))
    backups.push({ file, orders: ordersBefore, charges: parseCalls(processes, "charges") })
  })

  const kills = Array.from({ length: rounds }, () => [[1], [2], [3], allNodes]).flat()
  for (const [index, victims] of kills.entries()) {
    // Wait until each node charges an order. Then the last victim is back at work, so that killing a single
    // node leaves a quorum.
    yield* Effect.forEach(allNodes, awaitCharge, { concurrency: 3 })
    // The backups are spread evenly over the kills, and are taken from the nodes in turn.
    const backupsDue = (backupCount * (index + 1)) / kills.length
    while (backups.length < backupsDue) yield* backUp(1 + (backups.length % 3))
    yield* killDuringPayment(cluster, victims)
  }
  yield* Effect.forEach(allNodes, awaitCharge, { concurrency: 3 })
  return backups
})

/** Checks that each order is paid, and was charged with exactly one key and mailed with exactly one key. */
const checkOrders = Effect.fnUntraced(function* (
  { processes, shop }: Cluster,
  { countHolds, orders }: Customers
) {
  expect(new Set(yield* readPaidOrderIds(shop))).toEqual(new Set(orders))
  const mailedOrderIds = () => new Set(parseCalls(processes, "mails").map(({ orderId }) => orderId))
  yield* until(Effect.sync(() => mailedOrderIds().size === orders.length))
  for (const verb of ["charges", "mails"] as const) {
    const calls = parseCalls(processes, verb)
    expect(orders.filter((orderId) => countKeys(calls, orderId) !== 1)).toEqual([])
    yield* Console.log(`${countHolds()} holds, ${orders.length} orders, ${calls.length} ${verb}`)
  }
})

/** Kills n1 for good, and makes a new node n4 a voter in its place. */
const replaceN1WithN4 = Effect.fnUntraced(function* ({ address, kill, startNode, url }: Cluster) {
  yield* startNode(4)
  yield* kill([1])
  const voters = [2, 3, 4].map((n) => `n${n}=${address(offsetOf.raft + n)}`)
  yield* Http.awaitListening(`${url(4)}/readyz`)
  yield* runCli("member", "replace", ...voters, "--remove", "n1", "--endpoint", `${url(2)},${url(3)}`)
  yield* Http.awaitReady(url(4))
})

/** Checks that the new node n4 has both state machines: the shop, and the one that stores the workflows. */
const checkN4 = Effect.fnUntraced(function* (
  { address, connect, url }: Cluster,
  { orders }: Customers,
  seats: Effect.Success<ReturnType<typeof awaitSettled>>
) {
  // The operators' tools show both.
  const status = yield* runCli("status", "--endpoint", url(4))
  const metrics = (yield* Http.request("GET", `${url(4)}/metrics`)).text
  for (const { key } of machines) {
    expect(status).toContain(key)
    expect(metrics).toContain(`machine="${key}"`)
  }
  expect(metrics).toContain("cluster_workflows{")
  expect((yield* Http.request("GET", `${url(4)}/workflows`)).text).toContain("Payment")
  expect(
    yield* runCli("workflows", "list", "--endpoint", `raft://${address(offsetOf.clients + 4)}`)
  ).toContain("Payment")

  // Stale reads are answered from n4's own state. It has the same seats, and one workflow for each order.
  const stale = { consistency: "stale" } as const
  yield* Effect.gen(function* () {
    const shop = yield* Shop
    const workflows = yield* ClusterMachine
    expect(yield* Caller.asServer(shop.Seats(undefined, stale))).toEqual(seats)
    const counts = yield* workflows.CountWorkflows(undefined, stale)
    expect(counts.reduce((sum, { count }) => sum + count, 0)).toBe(orders.length)
  }).pipe(Effect.provide(yield* connect([4])))
})

/** Checks every backup, and that at least one of them has caught a payment under way. */
const checkBackups = Effect.fnUntraced(function* ({ base }: Cluster, backups: ReadonlyArray<Backup>) {
  const paymentsUnderWay = yield* Effect.forEach(
    backups,
    (backup, index) => checkBackup(backup, base + restoredOffsets[2 * index]!),
    { concurrency: "unbounded" }
  )
  yield* Console.log(
    `${backups.length} backups restored; payments that were under way in each: ${paymentsUnderWay.join(" ")}`
  )
  expect(Math.max(...paymentsUnderWay)).toBeGreaterThan(0)
})

scenario(
  "through kills, restores and a replaced member, each hold ends and each order is charged with one key",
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

scenario(
  "`up --program` adds a fourth node that serves the shop, and all nodes end when `up` is killed",
  () =>
    Effect.gen(function* () {
      // Start three nodes, with ports for a fourth.
      const base = yield* Effect.orDie(Ports.reserve((from) => ClusterPlan.portsFrom(from, 4)))
      const program = `${import.meta.dirname}/../../examples/shop/src/node.ts`
      const flags = ["--directory", yield* temporaryDirectory, "--base-port", `${base}`]
      const up = yield* start(["up", "--program", program, ...flags])
      // `ClusterPlan` defines the ports: `up` itself listens at the offset 100, and node n's web server at
      // 300 + n.
      const faultsUrl = `http://127.0.0.1:${base + 100}/faults`
      const fourthShopUrl = `http://127.0.0.1:${base + 304}`
      /** Returns the response as `<status> <body>`. */
      const post = (to: string, json: object) =>
        Effect.promise(async () => {
          const headers = { "content-type": "application/json" }
          const response = await fetch(to, { method: "POST", headers, body: JSON.stringify(json) })
          return `${response.status} ${await response.text()}`
        })
      for (const n of [1, 2, 3]) yield* up.waitForOutput(new RegExp(`^n${n} .*(leader|follower)`, "im"))

      // `up` can add a node, but it refuses to cut links between the nodes of a user's program.
      expect(yield* post(faultsUrl, { _tag: "Add" })).toBe("204 ")
      expect(yield* post(faultsUrl, { _tag: "Cut", links: [["n1", "n2"]] })).toMatch(/^409 .*--program/)

      // The new node serves the shop.
      yield* Http.awaitListening(fourthShopUrl)
      const hold = yield* Http.logInToShop(fourthShopUrl)
      expect(yield* hold("A1")).toBe("204 ")
      // The server refuses an oversized body without reading it to its end. The response must still arrive,
      // which only a real socket can show.
      expect(yield* hold("x".repeat(2_000_000))).toMatch(/^413 .*The body is too large/)

      // `up` gets no chance to stop its nodes. They must end by themselves, which frees their ports.
      up.kill("SIGKILL")
      yield* until(Effect.map(Ports.taken(ClusterPlan.portsFrom(base, 4)), (taken) => taken.length === 0))
    })
)

/**
 * The shop of the README. Each of its three processes is killed in turn while it has orders; `TEST_SCALE=10` kills each ten times.
 *
 * How long the work of a killed process waits depends on the machine, so it is printed and not checked.
 */
import { RaftCluster } from "@effect-raft/cluster"
import { expect } from "@effect/vitest"
import * as Admin from "@effect-raft/node/Admin"
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as FetchHttpClient from "effect/http/FetchHttpClient"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import * as Schedule from "effect/Schedule"
import { scaled } from "../../../tools/vitest/Scale.ts"
import { Order } from "../examples/shop/Shop.ts"
import * as Ports from "../src/cluster/Ports.ts"
import { type Running, scenario, startExample, temporaryDirectory, until } from "./Command.ts"

const kills = scaled(3, 3)
const orders = 100
/** The customers of the shop use lower numbers. */
const firstOrder = 1_000_000

const portOffsets = [1, 2, 3, 11, 12, 13, 21, 22, 23, 31, 32, 33]
const freeBase = Effect.orDie(Ports.freeBase((base) => portOffsets.map((offset) => base + offset)))

/** What a process has printed. */
interface Event {
  readonly millis: number
  readonly nodeId: string
  readonly text: string
}

const dayMillis = 24 * 60 * 60 * 1000

/** The events of all processes in their order. Midnight may be between them. */
const eventsOf = (processes: ReadonlyArray<Running>, sinceMillis: number): ReadonlyArray<Event> =>
  processes
    .flatMap((process) => Array.from(process.stdout().matchAll(/^(\d\d:\d\d:\d\d\.\d{3}) (n\d) (.*)$/gm)))
    .map(([, time, nodeId, text]) => ({
      millis: (Date.parse(`1970-01-01T${time}Z`) - (sinceMillis % dayMillis) + dayMillis) % dayMillis,
      nodeId: nodeId!,
      text: text!
    }))
    .toSorted((one, other) => one.millis - other.millis)

/** What happened on a shelf while another process was packing there. */
const overlapsIn = (events: ReadonlyArray<Event>): ReadonlyArray<string> => {
  const latest = new Map<string, string>()
  return events.flatMap(({ nodeId, text }) => {
    const [, order, step, product] = /^order (\d+): (packing|packed) (.*)$/.exec(text) ?? []
    if (product === undefined) return []
    const packing = `${nodeId} packing ${order}`
    const before = latest.get(product)
    latest.set(product, packing)
    return step === "packing" || before === packing ? [] : [`${nodeId} ${text}, but before: ${before}`]
  })
}

/** Steps that were done again, because a process was killed before it had saved their result. */
const repeatedIn = (events: ReadonlyArray<Event>): ReadonlyArray<string> => {
  const steps = events.map(({ text }) => text).filter((text) => /^order \d+: (paid|sent)$/.test(text))
  return steps.filter((step, at) => steps.indexOf(step) !== at)
}

/** A client of the workflows that runs nothing itself. */
const customer = (endpoints: ReadonlyArray<string>) =>
  RaftCluster.layerClient({ endpoints, runner: false, timeout: "2 minutes" })

/** Calls fail while the processes have no quorum. An order that is placed twice is the same order. */
const patient = <A, R>(call: Effect.Effect<A, never, R>) =>
  call.pipe(Effect.sandbox, Effect.retry(Schedule.spaced("1 second")), Effect.orDie)

const place = (order: number) =>
  patient(Order.execute({ order, product: `product ${order % 10}` }, { discard: true }))

/** Waits until the order has ended. */
const resultOf = (executionId: string) =>
  patient(Order.poll(executionId)).pipe(
    Effect.map(Option.filter((result) => result._tag === "Complete")),
    Effect.repeat({ until: Option.isSome, schedule: Schedule.spaced("100 millis") }),
    Effect.map((result) => Option.getOrThrow(result).exit)
  )

scenario(
  "the shop: each order ends once, while its processes are killed in turn",
  () =>
    Effect.gen(function* () {
      const startMillis = Date.now()
      const directory = yield* temporaryDirectory
      const base = yield* freeBase
      /** Every process that was started, with those that were killed. */
      const processes: Array<Running> = []
      const startNode = Effect.fnUntraced(function* (nodeId: string) {
        const process = yield* startExample(directory, "shop/node.ts", [nodeId, String(base)])
        processes.push(process)
        return process
      })
      const nodeIds = ["n1", "n2", "n3"]
      const running = yield* Effect.forEach(nodeIds, startNode)
      const events = () => eventsOf(processes, startMillis)
      const services = yield* Layer.build(
        customer([11, 12, 13].map((offset) => `127.0.0.1:${base + offset}`))
      )

      const admin = yield* Admin.make({
        endpoints: [31, 32, 33].map((offset) => `http://127.0.0.1:${base + offset}`),
        timeout: "1 minute"
      })
      const openings = () => events().filter(({ text }) => text === "the shop opens")
      const gaps: Array<number> = []
      const ids: Array<string> = []
      const results: Array<unknown> = []
      for (let kill = 0; kill < kills; kill++) {
        const at = kill % nodeIds.length
        const victim = running[at]!
        // All have joined the cluster and have work, so the other two are a quorum.
        yield* Effect.forEach(running, ({ waitForOutput }) => waitForOutput(/ order /))
        const count = Math.floor((orders * (kill + 1)) / kills) - ids.length
        const numbers = Array.from({ length: count }, (_, index) => firstOrder + ids.length + index)
        const placed = yield* Effect.provideContext(
          Effect.forEach(numbers, place, { concurrency: "unbounded" }),
          services
        )
        ids.push(...placed)
        yield* victim.waitForOutput(new RegExp(`order (${numbers.join("|")}):`))

        const isLeader = (yield* admin.status).nodeId === nodeIds[at]
        const killed = `${nodeIds[at]} (${isLeader ? "leader" : "follower"}) killed`
        const before = openings()
        const killedMillis = Date.now() - startMillis
        victim.kill("SIGKILL")
        yield* victim.ended
        const seconds = (millis: number) => `${((millis - killedMillis) / 1000).toFixed(2)} s`
        if (before.at(-1)?.nodeId === nodeIds[at]) {
          yield* until(Effect.sync(() => openings().length > before.length))
          gaps.push(openings().at(-1)!.millis - killedMillis)
          yield* Console.log(
            `${killed}: the singleton ran elsewhere after ${seconds(openings().at(-1)!.millis)}`
          )
        }
        const ended = yield* Effect.forEach(placed, resultOf, { concurrency: 10 }).pipe(
          Effect.provideContext(services)
        )
        results.push(...ended)
        yield* Console.log(`${killed}: all orders were sent after ${seconds(Date.now() - startMillis)}`)
        if (kill < kills - 1) running[at] = yield* startNode(nodeIds[at]!)
      }

      expect(results.length).toBe(orders)
      expect(results.every((result) => Exit.isExit(result) && Exit.isSuccess(result))).toBe(true)
      // An order that ended again would have another time.
      const again = yield* Effect.provideContext(Effect.forEach(ids, resultOf, { concurrency: 10 }), services)
      expect(again).toEqual(results)
      expect(overlapsIn(events())).toEqual([])
      yield* Console.log(`${repeatedIn(events()).length} steps were done again after a crash`)
      yield* Console.log(`gaps of the singleton, ms: ${gaps.toSorted((a, b) => a - b).join(" ")}`)
    }).pipe(Effect.provide(FetchHttpClient.layer)),
  kills * 180_000
)

scenario("the shop: a singleton that was suspended does nothing more when another one has taken over", () =>
  Effect.gen(function* () {
    const [directory, base] = [yield* temporaryDirectory, yield* freeBase]
    const startMillis = Date.now()
    const processes = yield* Effect.forEach(["n1", "n2", "n3"], (nodeId) =>
      startExample(directory, "shop/node.ts", [nodeId, String(base)])
    )
    const customers = () =>
      eventsOf(processes, startMillis).filter(({ text }) => /a customer|shop opens/.test(text))
    // All three have their shards.
    yield* Effect.forEach(processes, ({ waitForOutput }) => waitForOutput(/ order /))
    const seen = customers().length
    yield* until(Effect.sync(() => customers().length > seen + 1))

    const { nodeId } = customers().at(-1)!
    const suspended = processes[Number(nodeId.slice(1)) - 1]!
    suspended.kill("SIGSTOP")
    yield* until(Effect.sync(() => customers().at(-1)!.nodeId !== nodeId))
    const before = customers().length
    suspended.kill("SIGCONT")

    // It joins again and gets its shard back. What it does then belongs to a new singleton.
    const next = () =>
      customers()
        .slice(before)
        .find((event) => event.nodeId === nodeId)
    yield* until(Effect.sync(() => next() !== undefined))
    expect(next()!.text).toBe("the shop opens")
  })
)

scenario("the shop: its processes end with the process that has started them", () =>
  Effect.gen(function* () {
    const base = yield* freeBase
    const shop = yield* startExample(yield* temporaryDirectory, "shop/main.ts", [String(base)])
    yield* shop.waitForOutput(/the shop opens/)
    shop.kill("SIGTERM")
    yield* shop.ended
    expect(yield* Ports.taken(portOffsets.map((offset) => base + offset))).toEqual([])
  })
)

/**
 * The core alone: three nodes in one process, on the network and the storage in memory, so that nothing is
 * measured but the rules, the actor and what stands around it. One operation is one entry and one answer.
 *
 * The machine is a counter.
 */
import * as RaftStorage from "@effect-raft/core/RaftStorage"
import * as RaftTransport from "@effect-raft/core/RaftTransport"
import * as StateMachine from "@effect-raft/core/StateMachine"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import * as Schema from "effect/Schema"
import type * as Scope from "effect/Scope"
import { type Bench, BenchFailed, inTurns, type Scenario, type Variant } from "../Scenario.ts"
import * as LoopDelay from "../probe/LoopDelay.ts"

export const core: Scenario = {
  name: "core",
  summary: "three nodes in one process, without a network or a disk",
  layout: {
    columns: [
      { figure: "perSecond", title: "commits/s", decimals: 0 },
      { figure: "cpuMicrosPerOp", title: "CPU µs/commit", decimals: 2 },
      { figure: "longestDelayMillis", title: "loop blocked at most, ms", decimals: 1 },
      { figure: "longestOwnDelayMillis", title: "without collector, ms", decimals: 1 }
    ]
  },
  run: (bench) =>
    inTurns(
      bench,
      [1, 64, 256, 4096].flatMap((inFlight) => variantsOf(bench, inFlight))
    )
}

export const sentOnce = (bench: Bench, inFlight: number): Variant<BenchFailed, never> => ({
  subject: "sent once",
  case: { inFlight },
  measure: calls(bench, inFlight, false)
})

const variantsOf = (bench: Bench, inFlight: number): ReadonlyArray<Variant<BenchFailed, never>> =>
  [
    sentOnce(bench, inFlight),
    { subject: "exactly once", case: { inFlight }, measure: calls(bench, inFlight, true) }
  ].filter(({ subject }) => `${subject}, inFlight ${inFlight}`.includes(bench.only))

class Total extends StateMachine.Service<Total>()("bench/Total", {
  state: Schema.Int,
  initial: 0,
  commands: {
    Add: {
      payload: { by: Schema.Int },
      success: Schema.Int,
      apply: (total, { by }) => ({ state: total + by, success: total + by })
    }
  }
}) {}

const members = { n1: "memory:n1", n2: "memory:n2", n3: "memory:n3" }

const memory = Layer.merge(RaftTransport.layerMemory, RaftStorage.layerMemory)

/** Starts three nodes, and returns the service of the leader. */
const startServices = (exactlyOnce: boolean) =>
  Effect.gen(function* () {
    const ground = yield* Layer.build(memory)
    const nodes = yield* Effect.forEach(Object.keys(members), (nodeId) => {
      const options = { nodeId, members, exactlyOnce, config: { maxQueuedRequests: 32_768 } }
      return Layer.build(Layer.fresh(Layer.provide(Total.layer(options), Layer.succeedContext(ground))))
    })
    yield* Context.get(nodes[0]!, Total).Add({ by: 0 })
    for (const node of nodes)
      if ((yield* Context.get(node, Total.Node).status).role === "Leader") return Context.get(node, Total)
    return yield* new BenchFailed({ message: "the leader changed while the measurement began" })
  })

const warmUpSeconds = 1

/** Keeps `inFlight` calls of a method under way at the leader. */
const calls = (bench: Bench, inFlight: number, exactlyOnce: boolean) =>
  measured(
    bench,
    inFlight,
    Effect.map(startServices(exactlyOnce), (total) => total.Add({ by: 1 }))
  )

const measured = <E extends Error>(
  bench: Bench,
  inFlight: number,
  started: Effect.Effect<Effect.Effect<number, Error>, E, Scope.Scope>
) =>
  Effect.gen(function* () {
    const call = yield* started
    let committed = 0
    let isOver = false
    const caller: Effect.Effect<void, unknown> = Effect.suspend(() =>
      isOver ? Effect.void : Effect.flatMap(call, countOne)
    )
    const countOne = () => {
      committed += 1
      return caller
    }
    const callers = yield* Effect.forkScoped(
      Effect.forEach(Array.from({ length: inFlight }), () => caller, {
        concurrency: "unbounded",
        discard: true
      })
    )
    yield* Effect.sleep(warmUpSeconds * 1000)
    const longestDelay = LoopDelay.watch()
    const cpu = process.cpuUsage()
    const [startMillis, before] = [performance.now(), committed]
    yield* Effect.sleep(bench.seconds * 1000)
    const seconds = (performance.now() - startMillis) / 1000
    const operations = committed - before
    const { system, user } = process.cpuUsage(cpu)
    const delays = longestDelay()
    isOver = true
    yield* Effect.exit(Fiber.join(callers))
    return {
      perSecond: operations / seconds,
      cpuMicrosPerOp: (system + user) / operations,
      ...delays
    }
  }).pipe(
    Effect.scoped,
    Effect.mapError((error) => new BenchFailed({ message: error.message }))
  )

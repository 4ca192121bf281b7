/**
 * Tests a node that has far more queries than it can answer. Its _own reads_, which it needs in order to
 * work, such as that of the readiness probe, must be neither refused nor queued behind those queries.
 *
 * The node is a real single voter with in-memory storage, on the `TestClock`. An expensive query does no real
 * work. Instead it moves the node's monotonic clock forward, as if it had used the CPU for that long.
 */
import { assert, it } from "@effect/vitest"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import * as Caller from "../../../src/Caller.ts"
import type { RaftError } from "../../../src/RaftError.ts"
import { type Of, RaftNode } from "../../../src/RaftNode.ts"
import * as RaftStorage from "../../../src/RaftStorage.ts"
import * as RaftTransport from "../../../src/RaftTransport.ts"
import * as StateMachine from "../../../src/StateMachine.ts"

/** The time that the handlers have added to the node's clock. */
let workedMillis = 0

/** How long one `Expensive` query seems to take. */
const queryMillis = 10

class Busy extends StateMachine.Service<Busy>()("test/Busy", {
  state: Schema.Int,
  initial: 0,
  // Without this rule, `requireOperator` would succeed without reading the state.
  allow: { operate: () => true },
  commands: { Add: { apply: (state) => ({ state: state + 1 }) } },
  queries: {
    Cheap: { success: Schema.Int, read: (state) => state },
    Expensive: {
      success: Schema.Int,
      read: () => {
        workedMillis += queryMillis
        return workedMillis
      }
    }
  }
}) {}

const singleNode = Busy.layer({ nodeId: "n1", members: { n1: "memory:1" }, exactlyOnce: false }).pipe(
  Layer.provide([RaftTransport.layerMemory, RaftStorage.layerMemory])
)

/** The same clock, but with `workedMillis` added to its monotonic time. */
const withWork = (clock: Clock.Clock): Clock.Clock =>
  Object.assign(Object.create(clock) as Clock.Clock, {
    monotonicTimeNanosUnsafe: () => clock.monotonicTimeNanosUnsafe() + BigInt(workedMillis) * 1_000_000n
  })

/** The reads that must overtake the queries, by their descriptions. */
const ownReads: Record<string, Effect.Effect<unknown, RaftError, Busy | RaftNode | Of<Busy>>> = {
  "a linearizable read of the node": Busy.Node.use(({ read }) => read((state) => state)),
  "a stale read of the node": Busy.Node.use(({ read }) => read((state) => state, { consistency: "stale" })),
  "the check of an operator": RaftNode.use((node) => node.requireOperator({ kind: "client", id: "ann" })),
  "the readiness probe": RaftNode.use(({ ready }) => ready),
  "the next answer of a live query": Busy.use((busy) =>
    busy.Cheap.changes().pipe(
      Stream.tap(() => busy.Add()),
      Stream.take(2),
      Stream.runDrain
    )
  )
}

it.effect.each(Object.keys(ownReads))("while queries are refused, %s succeeds ahead of them", (name) =>
  Effect.gen(function* () {
    const busy = yield* Busy
    // Let the node elect itself.
    yield* TestClock.adjust("5 seconds")
    yield* busy.Add()

    // Queue 15 seconds of work. A query waits for at most four request timeouts, which is 12 seconds, so the
    // last ones are refused.
    const queries = Array.from({ length: 1500 }, () => busy.Expensive(undefined, { consistency: "stale" }))
    const spike = yield* Effect.forkChild(Effect.all(queries, { concurrency: "unbounded", mode: "result" }), {
      startImmediately: true
    })

    // The read succeeds before even 50 of the 1500 queries have run.
    const beganMillis = workedMillis
    yield* ownReads[name]!
    assert.isBelow(workedMillis - beganMillis, 50 * queryMillis)

    // The node really was overloaded: it has answered some queries, and refused the others.
    const results = yield* Fiber.join(spike)
    const outcomes = results.map((result) =>
      result._tag === "Success" ? "answered" : result.failure.reason._tag
    )
    assert.deepStrictEqual(new Set(outcomes), new Set(["answered", "Overloaded"]))
  }).pipe(Caller.asServer, Effect.provide(singleNode), Effect.updateService(Clock.Clock, withWork))
)

/** Query sets as a web server uses them: in the process of a node, and through a remote client. */
import * as TestCluster from "@effect-raft/testing/internal/cluster/TestCluster"
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Latch from "effect/Latch"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import * as Caller from "@effect-raft/core/Caller"
import type { RaftError } from "@effect-raft/core/RaftError"
import * as StateMachine from "@effect-raft/core/StateMachine"
import { QuerySet } from "@effect-raft/core/unstable"
import * as SharedQuerySets from "../src/internal/SharedQuerySets.ts"

class Counter extends StateMachine.Service<Counter>()("test/Counter", {
  state: Schema.Int,
  initial: 0,
  commands: {
    Add: { allow: () => true, apply: (total) => ({ state: total + 1 }) },
    Refuse: { allow: () => true, error: Schema.Literal("No"), apply: () => ({ error: "No" as const }) }
  },
  queries: {
    Times: {
      payload: { factor: Schema.Int },
      success: Schema.Int,
      allow: () => true,
      read: (total, { factor }) => factor * total
    }
  }
}) {}

const as = (user: string) => Effect.provideService(Caller.Current, Caller.web(user))

describe.each(["at", "remote"] as const)("through cluster.%s", (via) => {
  const start = Effect.fnUntraced(function* (config: { readonly maxClientStreams?: number } = {}) {
    const cluster = yield* TestCluster.make(Counter, { size: 3, seed: "1", config })
    const leader = yield* cluster.awaitLeader()
    const follower = cluster.nodeIds.find((id) => id !== leader)!
    const { changes } = (via === "remote" ? cluster.remote(Counter, follower) : cluster.at(follower)).Times
    const set = SharedQuerySets.make({ Times: { changes: changes as never, render: String } })<number>()
    const mayContinue = yield* Latch.make(true)
    /** The results of each state, and then its keys. */
    const seen: Array<string> = []
    const record = Effect.fnUntraced(function* ({
      includedKeys,
      results
    }: SharedQuerySets.State<number, string>) {
      const answers = yield* Effect.forEach(
        results.toSorted((a, b) => a.label - b.label),
        ({ answer }) => answer
      )
      seen.push([...answers, ...includedKeys].join(" ").trim())
      yield* mayContinue.await
    })
    for (const factor of [1, 10]) yield* set.add("Times", { factor }, factor)
    const fiber = yield* Effect.forkScoped(as("ann")(Stream.runForEach(set.states(0), record)))
    yield* cluster.advance(100)
    seen.length = 0
    const atLeader = cluster.at(leader)
    const send = (name: "Add" | "Refuse", idempotencyKey: string, user = "ann") =>
      Effect.andThen(as(user)(Effect.ignore(atLeader[name]({}, { idempotencyKey }))), cluster.advance(200))
    return { cluster, fiber, follower, mayContinue, seen, send, set }
  })

  it.effect(
    "the first state that includes a watched command says so, also if the command has changed nothing",
    () =>
      Effect.gen(function* () {
        const { seen, send, set } = yield* start()
        set.watchKey("a")
        yield* send("Add", "a", "bob")
        yield* send("Add", "a")
        yield* send("Add", "other")
        set.watchKey("b")
        yield* send("Refuse", "b")
        assert.deepEqual(seen, ["1 10", "2 20 a", "3 30", "b"])
      })
  )

  it.effect("a key that was used before it is watched is reported at once", () =>
    Effect.gen(function* () {
      const { cluster, seen, send, set } = yield* start()
      yield* send("Add", "a")
      set.watchKey("a")
      yield* cluster.advance(100)
      assert.deepEqual(seen, ["1 10", "a"])
    })
  )

  it.effect("a slow subscriber skips states, but not the key", () =>
    Effect.gen(function* () {
      const { cluster, mayContinue, seen, send, set } = yield* start()
      yield* mayContinue.close
      set.watchKey("b")
      for (const key of ["a", "b", "c"]) yield* send("Add", key)
      yield* mayContinue.open
      yield* cluster.advance(100)
      assert.deepEqual(seen, ["1 10", "3 30 b"])
    })
  )

  it.effect(
    "each of several pending commands is reported once, and keys that are never used do not pile up",
    () =>
      Effect.gen(function* () {
        const { cluster, mayContinue, seen, send, set } = yield* start()
        set.watchKey("displaced")
        for (let refused = 3; refused < QuerySet.maxWatchedKeys; refused++) set.watchKey(`${refused}`)
        for (const key of ["a", "b", "c"]) set.watchKey(key)
        yield* mayContinue.close
        for (const key of ["a", "b", "displaced", "c"]) yield* send("Add", key)
        yield* mayContinue.open
        yield* cluster.advance(100)
        assert.deepEqual(seen, ["1 10 a", "4 40 b c"])
      })
  )

  it.effect("a query that comes and goes does not repeat the answers of the others", () =>
    Effect.gen(function* () {
      const { seen, send, set, cluster } = yield* start()
      yield* send("Add", "a")
      yield* Effect.scoped(Effect.andThen(set.add("Times", { factor: 5 }, 5), cluster.advance(100)))
      yield* send("Add", "b")
      assert.deepEqual(seen, ["1 10", "5", "2 20"])
    })
  )

  if (via === "remote")
    it.effect("each query counts towards maxClientStreams", () =>
      Effect.gen(function* () {
        const { cluster, fiber, set } = yield* start({ maxClientStreams: 4 })
        for (let round = 0; round < 3; round++)
          yield* Effect.scoped(Effect.andThen(set.add("Times", { factor: 2 }, 2), cluster.advance(100)))
        assert.isUndefined(fiber.pollUnsafe())
        for (const factor of [2, 3]) yield* set.add("Times", { factor }, factor)
        const error = yield* cluster.drive(Effect.flip(Fiber.join(fiber)))
        assert.include((error as RaftError).message, "maxClientStreams (4)")
      })
    )
})

/**
 * Tests `SharedQuerySets` on a follower of a test cluster, on virtual time. Each test runs once in the
 * process of the node (`cluster.at`), and once through a remote client (`cluster.remote`), like the two kinds
 * of web server.
 *
 * A _query set_ holds the live queries of one page. It yields _states_, each of which has the results that
 * have changed. A set can also _watch_ the idempotency key of a command, and then reports that key in the
 * first state that includes the command.
 */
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
import { type Answers, QuerySet } from "@effect-raft/core/unstable"
import * as SharedQuerySets from "../src/internal/SharedQuerySets.ts"

/** `Refuse` goes through the log, but fails and changes nothing. */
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

const asUser = (user: string) => Effect.provideService(Caller.Current, Caller.web(user))

/** Each query is added with a label, which its results carry. Here that is the query's factor. */
type Label = number

/** A set whose results are rendered as strings. */
type CounterSet = SharedQuerySets.SharedQuerySet<Label, string>

/** Makes an empty set that can hold `Times` queries of this service. */
const makeSet = (counter: Pick<Counter["Service"], "Times">): CounterSet => {
  // A set takes queries of any state machine, so it doesn't know the type of their payloads.
  const changes = counter.Times.changes as Answers.Changes
  const makeEmptySet = SharedQuerySets.make({ Times: { changes, render: String } })
  return makeEmptySet<Label>()
}

/** Adds the query for `factor` times the total, until the Scope closes. */
const addTimes = (set: CounterSet, factor: number) => set.add("Times", { factor }, factor)

/**
 * Describes a state in one line: its results in the order of their factors, and then the keys that it
 * reports. So "2 20 a" means that the total is now 2, and includes the command with the key "a".
 */
const toLine = Effect.fnUntraced(function* ({ includedKeys, results }: SharedQuerySets.State<Label, string>) {
  const sorted = results.toSorted((a, b) => a.label - b.label)
  const answers = yield* Effect.forEach(sorted, ({ answer }) => answer)
  return [...answers, ...includedKeys].join(" ").trim()
})

/**
 * Opens the set for ann, and adds a line to `seen` for each of its states. While `mayContinue` is closed, the
 * subscriber gets stuck after it has recorded one more state.
 */
const subscribe = Effect.fnUntraced(function* (set: CounterSet) {
  const mayContinue = yield* Latch.make(true)
  const seen: Array<string> = []
  const record = Effect.fnUntraced(function* (state: SharedQuerySets.State<Label, string>) {
    seen.push(yield* toLine(state))
    yield* mayContinue.await
  })
  const oldestAcceptedIndex = 0
  const recordAll = Stream.runForEach(set.states(oldestAcceptedIndex), record)
  const subscriber = yield* Effect.forkScoped(asUser("ann")(recordAll))
  return { mayContinue, seen, subscriber }
})

describe.each(["at", "remote"] as const)("through cluster.%s", (via) => {
  /**
   * Starts a cluster, and subscribes at a follower to a set with two queries: the total, and ten times the
   * total.
   */
  const start = Effect.fnUntraced(function* (config: { readonly maxClientStreams?: number } = {}) {
    const cluster = yield* TestCluster.make(Counter, { size: 3, seed: "1", config })
    const leader = yield* cluster.awaitLeader()
    const follower = cluster.nodeIds.find((id) => id !== leader)!
    const set = makeSet(via === "remote" ? cluster.remote(Counter, follower) : cluster.at(follower))
    yield* addTimes(set, 1)
    yield* addTimes(set, 10)
    const { mayContinue, seen, subscriber } = yield* subscribe(set)

    // Wait for the first results and discard them, so that the tests see only later states.
    yield* cluster.advance(100)
    seen.length = 0

    const atLeader = cluster.at(leader)
    /** Runs a command at the leader, and lets enough time pass for its state to reach the set. */
    const send = (name: "Add" | "Refuse", idempotencyKey: string, user = "ann") =>
      Effect.andThen(
        asUser(user)(Effect.ignore(atLeader[name]({}, { idempotencyKey }))),
        cluster.advance(200)
      )
    /** Adds a query, waits for its result, and removes it again. */
    const addTimesBriefly = (factor: number) =>
      Effect.scoped(Effect.andThen(addTimes(set, factor), cluster.advance(100)))
    return { addTimesBriefly, cluster, subscriber, mayContinue, seen, send, set }
  })

  it.effect(
    "a watched key is reported in the first state that includes its command, even if that has changed nothing",
    () =>
      Effect.gen(function* () {
        const { seen, send, set } = yield* start()
        set.watchKey("a")
        // Keys belong to their caller, so bob's command is not the one that ann watches.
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

  it.effect("a slow subscriber skips states, but still gets the key of a skipped one", () =>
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
    "each of several watched keys is reported once, and beyond maxWatchedKeys the oldest is forgotten",
    () =>
      Effect.gen(function* () {
        const { cluster, mayContinue, seen, send, set } = yield* start()
        // The newer keys alone reach the limit, so they displace the oldest. No command uses the fillers.
        const usedKeys = ["a", "b", "c"]
        const fillers = Array.from(
          { length: QuerySet.maxWatchedKeys - usedKeys.length },
          (_, index) => `filler-${index}`
        )
        for (const key of ["displaced", ...fillers, ...usedKeys]) set.watchKey(key)

        yield* mayContinue.close
        for (const key of ["a", "b", "displaced", "c"]) yield* send("Add", key)
        yield* mayContinue.open
        yield* cluster.advance(100)
        assert.deepEqual(seen, ["1 10 a", "4 40 b c"])
      })
  )

  it.effect("adding and removing a query does not repeat the results of the others", () =>
    Effect.gen(function* () {
      const { addTimesBriefly, seen, send } = yield* start()
      yield* send("Add", "a")
      yield* addTimesBriefly(5)
      yield* send("Add", "b")
      assert.deepEqual(seen, ["1 10", "5", "2 20"])
    })
  )

  // The limit applies to each client connection, so not to a set in the node's process.
  if (via === "remote")
    it.effect("each query counts towards maxClientStreams until it is removed", () =>
      Effect.gen(function* () {
        const { addTimesBriefly, cluster, set, subscriber } = yield* start({ maxClientStreams: 4 })

        // The stream and its two queries count as three, so one more query at a time fits.
        for (let round = 0; round < 3; round++) yield* addTimesBriefly(2)
        assert.isUndefined(subscriber.pollUnsafe())

        // Two more at once end the stream.
        for (const factor of [2, 3]) yield* addTimes(set, factor)
        const error = yield* cluster.drive(Effect.flip(Fiber.join(subscriber)))
        assert.include((error as RaftError).message, "maxClientStreams (4)")
      })
    )
})

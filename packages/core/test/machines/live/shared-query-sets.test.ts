/** Query sets as a web server uses them: in the process of a node, and through a remote client. */
import * as TestCluster from "@effect-raft/testing/internal/cluster/TestCluster"
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import { constVoid } from "effect/Function"
import * as Latch from "effect/Latch"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import * as Caller from "../../../src/Caller.ts"
import type { RaftError } from "../../../src/RaftError.ts"
import * as StateMachine from "../../../src/StateMachine.ts"
import * as RemoteQuerySet from "../../../src/internal/machines/live/RemoteQuerySet.ts"
import * as SharedQuerySets from "../../../src/internal/machines/live/SharedQuerySets.ts"
import type { QueryResult, SetChange } from "../../../src/internal/machines/model/QuerySet.ts"
import type { Channel } from "../../../src/internal/machines/sessions/Channel.ts"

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
    /** The results of each state, and then its key. */
    const seen: Array<string> = []
    const record = Effect.fnUntraced(function* ({
      includedKey,
      results
    }: SharedQuerySets.State<number, string>) {
      const answers = yield* Effect.forEach(
        results.toSorted((a, b) => a.label - b.label),
        ({ answer }) => answer
      )
      seen.push([...answers, includedKey ?? ""].join(" ").trim())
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

const toPart = (id: number, answer: number, more = {}) =>
  RemoteQuerySet.item.encode({
    _tag: "Part",
    answers: [{ id, answer: Uint8Array.of(answer) }],
    failures: [],
    ...more
  })

/** The transitions of a client that watches `key`, and gets these items one by one. */
const receive = (key: string | undefined, items: ReadonlyArray<Uint8Array>) => {
  const subscribe: Channel["subscribe"] = ({ onOpen }) =>
    Stream.suspend(() => {
      onOpen?.(constVoid)
      return Stream.concat(Stream.rechunk(Stream.fromArray(items), 1), Stream.die("end"))
    })
  const onOpen = (change: (change: SetChange) => void) => key && change({ _tag: "WatchKey", key })
  return RemoteQuerySet.follow({ subscribe } as Channel, { after: 0, onOpen }).pipe(
    Stream.catchDefect(() => Stream.empty),
    Stream.map(({ includedKey = "", results }) =>
      `${Array.from(results.values() as Iterable<Uint8Array>).join()} ${includedKey}`.trim()
    ),
    Stream.runCollect
  )
}

it.effect("a client shows no transition before its last part", () =>
  Effect.gen(function* () {
    assert.deepEqual(yield* receive(undefined, [toPart(1, 7), toPart(2, 7, { index: 1 }), toPart(1, 8)]), [
      "7,7"
    ])
  })
)

it.effect("a client holds back a state that may include its command until the node has seen the key", () =>
  Effect.gen(function* () {
    const early = toPart(1, 7, { index: 1 })
    const toUnused = (key: string) => RemoteQuerySet.item.encode({ _tag: "KeyUnused", key })
    assert.deepEqual(yield* receive("a", [early, toUnused("earlier")]), [])
    assert.deepEqual(yield* receive("a", [early, toUnused("a")]), ["7"])
    assert.deepEqual(yield* receive("a", [early, toPart(2, 8, { index: 1, includedKey: "a" })]), ["7,8 a"])
  })
)

it("a node splits a large transition into items that fit, and an answer that cannot fit fails alone", () => {
  const maxItemBytes = 40_000
  const sizes = [10_000, 10_000, 39_000, 50_000, 10]
  const transitions = [
    {
      index: 5,
      includedKey: "k".repeat(255),
      results: new Map<number, QueryResult>(sizes.map((size, id) => [id, new Uint8Array(size)]))
    }
  ]
  const changes: Array<SetChange> = []
  const set = {
    next: () => transitions.pop(),
    change: (change: SetChange) => void changes.push(change),
    refuse: constVoid,
    isKeyIncluded: () => false,
    close: constVoid
  }
  const served = RemoteQuerySet.serve(set, { checkExact: () => undefined, maxItemBytes, onReady: constVoid })
  const parts: Array<string> = []
  for (let bytes = served.next(); bytes !== undefined; bytes = served.next()) {
    assert.isAtMost(bytes.byteLength, maxItemBytes)
    const part = RemoteQuerySet.item.decode(bytes)
    assert(part._tag === "Part")
    parts.push(
      `${part.answers[0]?.id ?? part.failures[0]!.reason._tag}${part.index === undefined ? "" : " last"}`
    )
  }
  assert.deepEqual(parts, ["0", "1", "2", "AnswerTooLarge", "4 last"])
  assert.deepEqual(changes, [{ _tag: "Remove", id: 3 }])
})

/** The example in docs/guides/operate/monitoring.md, and the leader's `peers` behind it. */
import { RaftNode } from "@effect-raft/core"
import { RaftTest } from "@effect-raft/testing"
import { assert, it } from "@effect/vitest"
import { Effect, Stream } from "effect"
import { Counter } from "../../docs/snippets/Counter.ts"
import { unreachable } from "../../examples/recipes/unreachable.ts"

const follow = Effect.fnUntraced(function* (node: RaftNode.RaftNode["Service"]) {
  const seen: Array<string> = []
  yield* Stream.runForEach(unreachable, (ids) => Effect.sync(() => seen.push(ids.join()))).pipe(
    Effect.provideService(RaftNode.RaftNode, node),
    Effect.forkScoped({ startImmediately: true })
  )
  return seen
})

it.effect(
  "a member is unreachable at once when it is killed, and after an election timeout when it is silent",
  () =>
    Effect.gen(function* () {
      const cluster = yield* RaftTest.make(Counter)
      const leader = yield* cluster.awaitLeader()
      const [one, other] = cluster.nodeIds.filter((id) => id !== leader) as [string, string]
      const seen = yield* follow(cluster.node(leader))
      yield* cluster.advance("1 second")
      assert.deepStrictEqual((yield* cluster.node(one).status).peers, [])

      yield* cluster.kill(one)
      yield* cluster.advance("1 milli")
      assert.deepStrictEqual(seen, ["", one])
      yield* cluster.advance("1 second")
      yield* cluster.start(one)
      yield* cluster.advance("200 millis")
      assert.deepStrictEqual(seen, ["", one, ""])

      yield* cluster.isolate(other)
      yield* cluster.advance("300 millis")
      assert.lengthOf(seen, 3)
      yield* cluster.advance("400 millis")
      assert.deepStrictEqual(seen.slice(3), [other])
      yield* cluster.heal
      yield* cluster.advance("300 millis")
      assert.deepStrictEqual(seen.slice(3), [other, ""])
    })
)

it.effect("a new leader reports its dead predecessor from the start, and no live member", () =>
  Effect.gen(function* () {
    const cluster = yield* RaftTest.make(Counter)
    const first = yield* cluster.awaitLeader()
    const others = cluster.nodeIds.filter((id) => id !== first)
    const seen = yield* Effect.forEach(others, (id) => follow(cluster.node(id)))
    yield* cluster.kill(first)
    yield* cluster.advance("3 seconds")
    assert.deepStrictEqual(seen.flat(), [first])
  })
)

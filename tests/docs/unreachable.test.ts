/**
 * Tests the stream `unreachable` that docs/guides/operate/monitoring.md links to. While its node leads, it
 * emits the ids of the members that the node cannot reach, whenever they change. It gets them from `peers` in
 * the node's status.
 *
 * The three nodes run on a simulated network and on virtual time. They have the default election timeout of
 * 500 ms, and send a heartbeat every 100 ms.
 */
import { RaftNode } from "@effect-raft/core"
import { RaftTest } from "@effect-raft/testing"
import { assert, it } from "@effect/vitest"
import { Effect, Stream } from "effect"
import { Counter } from "../../docs/snippets/Counter.ts"
import { unreachable } from "../../examples/recipes/unreachable.ts"

/**
 * Runs the stream on a node, and returns an array that grows by one string for each emitted list. The string
 * has the list's ids, joined by commas.
 */
const recordReports = Effect.fnUntraced(function* (node: RaftNode.RaftNode["Service"]) {
  const reports: Array<string> = []
  yield* Stream.runForEach(unreachable, (ids) => Effect.sync(() => reports.push(ids.join()))).pipe(
    Effect.provideService(RaftNode.RaftNode, node),
    Effect.forkScoped({ startImmediately: true })
  )
  return reports
})

/** The report that no member is unreachable. */
const nobody = ""

it.effect(
  "a member is unreachable at once when it is killed, and after an election timeout when it is silent",
  () =>
    Effect.gen(function* () {
      const cluster = yield* RaftTest.make(Counter)
      const leader = yield* cluster.awaitLeader()
      const [killed, silent] = cluster.nodeIds.filter((id) => id !== leader) as [string, string]
      const reports = yield* recordReports(cluster.node(leader))
      yield* cluster.advance("1 second")
      // Only the leader has a list of peers.
      assert.deepStrictEqual((yield* cluster.node(killed).status).peers, [])

      // Killing a member closes its connection, which the leader notices at once.
      yield* cluster.kill(killed)
      yield* cluster.advance("1 milli")
      assert.deepStrictEqual(reports, [nobody, killed])

      // After its restart, the member is reachable again within two heartbeat intervals.
      yield* cluster.advance("1 second")
      yield* cluster.start(killed)
      yield* cluster.advance("200 millis")
      assert.deepStrictEqual(reports, [nobody, killed, nobody])

      // An isolated member only falls silent. It is not reported after 300 ms, which is less than the
      // election timeout, but it is after 700 ms.
      yield* cluster.isolate(silent)
      yield* cluster.advance("300 millis")
      assert.deepStrictEqual(reports, [nobody, killed, nobody])
      yield* cluster.advance("400 millis")
      assert.deepStrictEqual(reports, [nobody, killed, nobody, silent])

      yield* cluster.heal
      yield* cluster.advance("300 millis")
      assert.deepStrictEqual(reports, [nobody, killed, nobody, silent, nobody])
    })
)

it.effect("a new leader reports its dead predecessor from the start, and no live member", () =>
  Effect.gen(function* () {
    const cluster = yield* RaftTest.make(Counter)
    const oldLeader = yield* cluster.awaitLeader()
    const followers = cluster.nodeIds.filter((id) => id !== oldLeader)
    // Either follower may win the election, so record both. The other one reports nothing.
    const reportsByNode = yield* Effect.forEach(followers, (id) => recordReports(cluster.node(id)))
    yield* cluster.kill(oldLeader)
    yield* cluster.advance("3 seconds")
    assert.deepStrictEqual(reportsByNode.flat(), [oldLeader])
  })
)

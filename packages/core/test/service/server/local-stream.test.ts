/** Subscriptions of the process that runs a node. */
import { assert } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Stream from "effect/Stream"
import { type RaftError, specificOf } from "../../../src/RaftError.ts"
import * as Feed from "../../../../../tests/support/fixtures/Feed.ts"
import type * as TestCluster from "@effect-raft/testing/internal/cluster/TestCluster"
import { clusterTestOf } from "../../../../../tests/support/ClusterTest.ts"

const feedTest = clusterTestOf(Feed.Feed)

type FeedCluster = TestCluster.ClusterOf<typeof Feed.Feed>

const subscribe = (cluster: FeedCluster, from = 0) =>
  cluster
    .methods(cluster.nodeIds[0]!)
    .Items(() => ({ from }))
    .pipe(Stream.map(Feed.textOf))

const start = <A, E>(effect: Effect.Effect<A, E>) => Effect.forkChild(effect, { startImmediately: true })

const failureOf = (run: Effect.Effect<unknown, RaftError>) =>
  start(Effect.map(Effect.flip(run), ({ reason }) => specificOf(reason)._tag))

feedTest("a program gets the items of its node in order, and closes the stream", { size: 1 }, (cluster) =>
  Effect.gen(function* () {
    yield* cluster.awaitLeader()
    Feed.counts.open = 0
    yield* cluster.at().Append({ text: "a" })
    const reading = yield* start(subscribe(cluster).pipe(Stream.take(3), Stream.runCollect))
    yield* cluster.at().Append({ text: "b" })
    assert.strictEqual(Feed.counts.open, 1)
    yield* cluster.at().Append({ text: "c" })
    assert.deepStrictEqual(yield* cluster.drive(Fiber.join(reading)), ["a", "b", "c"])
    assert.strictEqual(Feed.counts.open, 0)
  })
)

feedTest("a slow program gets everything, and the node waits for it", { size: 1 }, (cluster) =>
  Effect.gen(function* () {
    yield* cluster.awaitLeader()
    const written = Array.from({ length: 50 }, (_, at) => `${at}${"x".repeat(10_000)}`)
    for (const command of written) yield* cluster.at().Append({ text: command })
    Feed.counts.takenBytes = 0
    const seen: Array<string> = []
    let aheadBytes = 0
    yield* start(
      Stream.runForEach(subscribe(cluster), (item) =>
        Effect.andThen(
          Effect.sleep(10),
          Effect.sync(() => {
            aheadBytes = Math.max(aheadBytes, Feed.counts.takenBytes - 10_000 * seen.length)
            seen.push(item)
          })
        )
      )
    )
    yield* cluster.until("everything has arrived", () => seen.length === written.length)
    assert.deepStrictEqual(seen, written)
    assert.isAtMost(aheadBytes, 200_000)
  })
)

feedTest("it fails when the request is invalid, and when the node stops", { size: 1 }, (cluster) =>
  Effect.gen(function* () {
    yield* cluster.awaitLeader()
    const invalid = yield* failureOf(Stream.runDrain(subscribe(cluster, 0.5)))
    assert.strictEqual(yield* cluster.drive(Fiber.join(invalid)), "InvalidQuery")
    const stopped = yield* failureOf(Stream.runDrain(subscribe(cluster)))
    yield* cluster.stop(cluster.nodeIds[0]!)
    assert.strictEqual(yield* cluster.drive(Fiber.join(stopped)), "ShuttingDown")
  })
)

feedTest("it fails when the node has had no leader for a while", { size: 3 }, (cluster) =>
  Effect.gen(function* () {
    yield* cluster.awaitLeader()
    const reading = yield* failureOf(Stream.runDrain(subscribe(cluster)))
    cluster.network.isolate(cluster.nodeIds[0]!)
    yield* cluster.advance(1000)
    assert.isUndefined(reading.pollUnsafe())
    assert.strictEqual(yield* cluster.drive(Fiber.join(reading)), "NoLeader")
  })
)

feedTest("the state machine is asked for news every ten seconds", { size: 1 }, (cluster) =>
  Effect.gen(function* () {
    yield* cluster.awaitLeader()
    yield* start(Stream.runDrain(subscribe(cluster)))
    yield* cluster.advance("1 second")
    Feed.counts.askedInVain = 0
    yield* cluster.advance("30 seconds")
    assert.strictEqual(Feed.counts.askedInVain, 3)
  })
)

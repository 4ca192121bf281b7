/**
 * _Local streams_: subscriptions to a state machine by code in the node's own process (`LocalChannel.ts`).
 *
 * Real nodes run on virtual time. Their state machine is `Feed`, which makes each appended text an item, and
 * records in `Feed.counts` what the nodes ask of it. `cluster.at()` calls a node, and advances the time until
 * the call has ended.
 */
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

/** The texts of the feed at the first node, starting with the item at the position `from`. */
const subscribe = (cluster: FeedCluster, from = 0) =>
  cluster
    .methods(cluster.nodeIds[0]!)
    .Items(() => ({ from }))
    .pipe(Stream.map(Feed.textOf))

const fork = <A, E>(effect: Effect.Effect<A, E>) => Effect.forkChild(effect, { startImmediately: true })

/** Reads a stream in a new fiber, whose result is the tag of the reason for which the stream fails. */
const forkUntilFailure = (stream: Stream.Stream<unknown, RaftError>) =>
  fork(Effect.map(Effect.flip(Stream.runDrain(stream)), ({ reason }) => specificOf(reason)._tag))

feedTest(
  "a local stream delivers old and new items in order, and is closed when its consumer stops",
  { size: 1 },
  (cluster) =>
    Effect.gen(function* () {
      yield* cluster.awaitLeader()
      Feed.counts.open = 0
      yield* cluster.at().Append({ text: "a" })
      const reading = yield* fork(subscribe(cluster).pipe(Stream.take(3), Stream.runCollect))
      yield* cluster.at().Append({ text: "b" })
      assert.strictEqual(Feed.counts.open, 1)
      yield* cluster.at().Append({ text: "c" })
      assert.deepStrictEqual(yield* cluster.drive(Fiber.join(reading)), ["a", "b", "c"])
      assert.strictEqual(Feed.counts.open, 0)
    })
)

feedTest(
  "a slow consumer gets every item, and the node does not read far ahead of it",
  { size: 1 },
  (cluster) =>
    Effect.gen(function* () {
      // The feed holds about 500 kB. The number at the start of each text makes it unique.
      const itemBytes = 10_000
      const written = Array.from({ length: 50 }, (_, at) => `${at}${"x".repeat(itemBytes)}`)
      yield* cluster.awaitLeader()
      for (const text of written) yield* cluster.at().Append({ text })

      // The consumer needs 10 ms for each item.
      Feed.counts.takenBytes = 0
      const seen: Array<string> = []
      /** The most bytes that the node has taken from the state machine, beyond those already consumed. */
      let maxAheadBytes = 0
      const consume = (item: string) =>
        Effect.sync(() => {
          const aheadBytes = Feed.counts.takenBytes - itemBytes * seen.length
          maxAheadBytes = Math.max(maxAheadBytes, aheadBytes)
          seen.push(item)
        })
      yield* fork(
        Stream.runForEach(subscribe(cluster), (item) => Effect.andThen(Effect.sleep(10), consume(item)))
      )
      yield* cluster.until("everything has arrived", () => seen.length === written.length)

      assert.deepStrictEqual(seen, written)
      // The node buffers about 64 KiB (`windowBytes`), and the consumer may be working through as much again.
      // The limit leaves a margin above that.
      assert.isAtMost(maxAheadBytes, 200_000)
    })
)

feedTest(
  "a local stream fails with InvalidQuery if the state machine rejects its request",
  { size: 1 },
  (cluster) =>
    Effect.gen(function* () {
      yield* cluster.awaitLeader()
      // `Feed` throws if the position is not an integer.
      const failure = yield* forkUntilFailure(subscribe(cluster, 0.5))
      assert.strictEqual(yield* cluster.drive(Fiber.join(failure)), "InvalidQuery")
    })
)

feedTest("a local stream fails with ShuttingDown when its node stops", { size: 1 }, (cluster) =>
  Effect.gen(function* () {
    yield* cluster.awaitLeader()
    const failure = yield* forkUntilFailure(subscribe(cluster))
    yield* cluster.stop(cluster.nodeIds[0]!)
    assert.strictEqual(yield* cluster.drive(Fiber.join(failure)), "ShuttingDown")
  })
)

feedTest(
  "a local stream fails with NoLeader when its node has been cut off for a while",
  { size: 3 },
  (cluster) =>
    Effect.gen(function* () {
      yield* cluster.awaitLeader()
      const failure = yield* forkUntilFailure(subscribe(cluster))
      cluster.network.isolate(cluster.nodeIds[0]!)
      // A node gives up its streams after four election timeouts of 500 ms. After two, the stream is still
      // open.
      yield* cluster.advance(1000)
      assert.isUndefined(failure.pollUnsafe())
      assert.strictEqual(yield* cluster.drive(Fiber.join(failure)), "NoLeader")
    })
)

// This lets a stream without events, such as a watch on a key that never changes, report how far it has got.
feedTest("the node asks an idle subscription for an item every ten seconds", { size: 1 }, (cluster) =>
  Effect.gen(function* () {
    yield* cluster.awaitLeader()
    yield* fork(Stream.runDrain(subscribe(cluster)))
    // The node also asks when it opens the subscription, which must not be counted.
    yield* cluster.advance("1 second")
    Feed.counts.emptyPolls = 0
    yield* cluster.advance("30 seconds")
    assert.strictEqual(Feed.counts.emptyPolls, 3)
  })
)

/**
 * Tests the subscriptions of a remote client. Every item must arrive once and in order, whatever happens to
 * the nodes, and a slow consumer must not make its node send without limit.
 *
 * Nodes and clients are real, and run on virtual time (see `ClientTest.ts`). The state machine `Feed` keeps a
 * list of texts, and streams them as _items_ from a given position on. `Feed.counts` records what the nodes
 * do with that stream. `cluster.at().Append` adds a text through any running node, without the client.
 *
 * A client picks the node for its subscriptions at random. So a test that must disturb that node disturbs
 * each node in turn.
 */
import { assert, describe } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Result from "effect/Result"
import * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import { type RaftError, specificOf } from "../../../src/RaftError.ts"
import * as Feed from "../../../../../tests/support/fixtures/Feed.ts"
import type * as TestCluster from "@effect-raft/testing/internal/cluster/TestCluster"
import { addressOf, type Client, clientTestOf } from "../../support/ClientTest.ts"
import { includesSlow } from "../../../../../tools/vitest/Scale.ts"

const feedTest = clientTestOf(Feed.Feed)

type FeedClient = Client<Feed.Feed["Service"]>
type FeedCluster = TestCluster.ClusterOf<typeof Feed.Feed>

/**
 * A subscriber that continues after the last item that it has seen whenever the client subscribes again.
 * `run` subscribes, and runs `beforeEach` before it adds an item to `seen`. `requests` has the start position
 * of each attempt to subscribe.
 */
const subscriber = (client: FeedClient, beforeEach: Effect.Effect<void> = Effect.void) => {
  const seen: Array<string> = []
  const requests: Array<number> = []
  const request = () => {
    requests.push(seen.length)
    return Feed.requestFrom(seen.length)
  }
  const run: Effect.Effect<void, RaftError> = client.channel.subscribe({ request }).pipe(
    Stream.runForEach((item) =>
      Effect.andThen(
        beforeEach,
        Effect.sync(() => {
          seen.push(Feed.textOf(item))
        })
      )
    )
  )
  return { seen, requests, run }
}

/** Runs an effect in the background, starting at once. */
const fork = <A, E>(effect: Effect.Effect<A, E>) => Effect.forkChild(effect, { startImmediately: true })

/** Runs a subscription that is expected to fail, and returns its error. */
const failureOf = (cluster: FeedCluster, run: Effect.Effect<void, RaftError>) =>
  cluster.drive(Effect.flip(run), { within: "30 seconds" })

describe("when the node of a subscription fails", () => {
  if (includesSlow)
    feedTest("every item arrives once and in order while nodes are killed", { size: 3 }, (cluster, remote) =>
      Effect.gen(function* () {
        yield* cluster.awaitLeader()
        const client = yield* remote.client()
        const { requests, run, seen } = subscriber(client)
        const reading = yield* fork(run)

        // Append 200 texts, and kill a node in the middle of every twenty. The nodes take turns.
        const count = 200
        const textsPerKill = 20
        let kills = 0
        for (let at = 0; at < count; at++) {
          // A kill may make a command fail. It may then be applied or not, so the items are compared with the
          // state.
          yield* Effect.result(cluster.drive(client.Append({ text: `${at}` }), { within: "30 seconds" }))
          if (at % textsPerKill === textsPerKill / 2) {
            const killed = cluster.nodeIds[kills % cluster.nodeIds.length]!
            // The time for which the node is down grows from 50 ms to 950 ms.
            const downMillis = at * 5
            kills += 1
            yield* remote.kill(killed)
            yield* cluster.advance(downMillis)
            yield* remote.start(killed)
          }
        }

        // Each kill may have cost one command.
        const written = yield* cluster.read(Feed.textsIn)
        assert.isAtLeast(written.length, count - kills)
        yield* cluster.until("all items have arrived", () => seen.length >= written.length)
        assert.deepStrictEqual(seen, written)
        assert.isAtLeast(requests.length, 3, "the subscription has moved at least twice")
        yield* Fiber.interrupt(reading)
      })
    )

  feedTest("a subscription continues at another node when its node stops", { size: 3 }, (cluster, remote) =>
    Effect.gen(function* () {
      yield* cluster.awaitLeader()
      const client = yield* remote.client()
      const { requests, run, seen } = subscriber(client)
      yield* fork(run)
      yield* cluster.at().Append({ text: "a" })
      yield* cluster.until("it arrives", () => seen.length === 1)
      for (const nodeId of cluster.nodeIds) {
        yield* cluster.stop(nodeId)
        yield* remote.close(nodeId)
        yield* cluster.at().Append({ text: `without ${nodeId}` })
        yield* cluster.until("it arrives", () => seen.at(-1) === `without ${nodeId}`)
        yield* remote.start(nodeId)
      }
      assert.deepStrictEqual(seen, ["a", "without n1", "without n2", "without n3"])
      // The client needs a first request and at most one for each of the three stops, and is allowed one
      // more.
      assert.isAtMost(requests.length, 5)
    })
  )

  feedTest(
    "a subscription continues at another node when its node is cut off from the cluster",
    { size: 3 },
    (cluster, remote) =>
      Effect.gen(function* () {
        yield* cluster.awaitLeader()
        const client = yield* remote.client()
        const { run, seen } = subscriber(client)
        yield* fork(run)
        for (const nodeId of cluster.nodeIds) {
          cluster.network.isolate(nodeId)
          const among = cluster.nodeIds.filter((other) => other !== nodeId)
          const leader = yield* cluster.awaitLeader({ among })
          yield* cluster.at(leader).Append({ text: `without ${nodeId}` })
          yield* cluster.until("it arrives", () => seen.at(-1) === `without ${nodeId}`)
          cluster.network.heal()
        }
        assert.deepStrictEqual(seen, ["without n1", "without n2", "without n3"])
      })
  )
})

describe("slow consumers", () => {
  const largeText = "x".repeat(20_000)
  /** How many large texts a test writes, which makes 2 MB. */
  const largeTextCount = 100

  /**
   * How far a node may run ahead of a consumer. The client lets it send 256 KiB that the consumer has not
   * taken (`windowBytes` in `StreamConnection.ts`). This bound is a little over twice that, and far below the
   * 2 MB that the tests write.
   */
  const maxAheadBytes = 600_000

  feedTest(
    "a slow consumer gets every item, and the node sends only a limited amount ahead of it",
    { size: 1 },
    (cluster, remote) =>
      Effect.gen(function* () {
        yield* cluster.awaitLeader()
        const client = yield* remote.client()
        for (let at = 0; at < largeTextCount; at++) yield* cluster.at().Append({ text: `${at}${largeText}` })
        Feed.counts.takenBytes = 0
        const { run, seen } = subscriber(client, Effect.sleep(10))
        yield* fork(run)
        // The largest difference so far between what the node has taken from the stream and what was
        // consumed.
        let peakAheadBytes = 0
        yield* cluster.until("everything has arrived", () => {
          const consumedBytes = seen.length * largeText.length
          peakAheadBytes = Math.max(peakAheadBytes, Feed.counts.takenBytes - consumedBytes)
          return seen.length === largeTextCount
        })
        assert.deepStrictEqual(
          // Each text begins with its position.
          seen.map((text) => Number.parseInt(text, 10)),
          Array.from({ length: largeTextCount }, (_, at) => at)
        )
        assert.isAtMost(peakAheadBytes, maxAheadBytes)
      })
  )

  feedTest(
    "items that wait for a slow consumer are not repeated when the connection breaks",
    { size: 1 },
    (cluster, remote) =>
      Effect.gen(function* () {
        yield* cluster.awaitLeader()
        const client = yield* remote.client()
        const { requests, run, seen } = subscriber(client, Effect.sleep(10))
        yield* fork(run)
        for (let at = 0; at < 50; at++) yield* cluster.at().Append({ text: `${at}` })
        // The consumer takes 10 ms for an item, so the connection breaks after every three or four items.
        while (seen.length < 50) {
          remote.clientNetwork.cut(addressOf(cluster.nodeIds[0]!))
          yield* cluster.advance(35)
        }
        yield* cluster.at().Append({ text: "last" })
        yield* cluster.until("the last one arrives", () => seen.includes("last"))
        assert.deepStrictEqual(seen, yield* cluster.read(Feed.textsIn))
        assert.isAtLeast(requests.length, 2, "the client has subscribed again")
      })
  )

  feedTest(
    "a consumer that hangs is sent only a limited amount, and does not hold up another subscription",
    { size: 1 },
    (cluster, remote) =>
      Effect.gen(function* () {
        yield* cluster.awaitLeader()
        const client = yield* remote.client()
        Feed.counts.takenBytes = 0
        const hanging = subscriber(client, Effect.never)
        yield* fork(hanging.run)
        yield* cluster.at().Append({ text: largeText })
        yield* cluster.until("an item was taken", () => Feed.counts.takenBytes > 0)
        for (let at = 0; at < largeTextCount; at++) yield* cluster.at().Append({ text: largeText })
        assert.isAtMost(Feed.counts.takenBytes, maxAheadBytes)
        const other = subscriber(client)
        yield* fork(other.run)
        yield* cluster.until("the other one gets everything", () => other.seen.length === 1 + largeTextCount)
      })
  )
})

describe("how a subscription ends", () => {
  feedTest(
    "the node closes a subscription when its consumer finishes, is interrupted or loses its connection",
    { size: 1 },
    (cluster, remote) =>
      Effect.gen(function* () {
        yield* cluster.awaitLeader()
        const client = yield* remote.client()
        Feed.counts.open = 0
        yield* cluster.at().Append({ text: "a" })

        // A consumer finishes after one item.
        const request = () => Feed.requestFrom(0)
        const taken = client.channel.subscribe({ request }).pipe(Stream.take(1), Stream.runCollect)
        assert.deepStrictEqual((yield* cluster.drive(taken)).map(Feed.textOf), ["a"])

        // A second one waits for an item, and is interrupted. Then both subscriptions must be closed.
        const waiting = yield* fork(
          client.channel.subscribe({ request: () => Feed.requestFrom(1) }).pipe(Stream.runDrain)
        )
        yield* cluster.until("one is open", () => Feed.counts.open === 1)
        yield* Fiber.interrupt(waiting)
        yield* cluster.until("none is open", () => Feed.counts.open === 0)

        // A third one loses its connection.
        yield* fork(subscriber(client).run)
        yield* cluster.until("one is open", () => Feed.counts.open === 1)
        remote.clientNetwork.cut(addressOf(cluster.nodeIds[0]!))
        assert.strictEqual(Feed.counts.open, 0, "the connection has ended")
      })
  )

  feedTest(
    "if the state machine throws when it opens a stream, the subscription fails with that message",
    { size: 1 },
    (cluster, remote) =>
      Effect.gen(function* () {
        yield* cluster.awaitLeader()
        const client = yield* remote.client()
        // `Feed` throws if the position is not an integer.
        const refused = client.channel
          .subscribe({ request: () => Feed.requestFrom(0.5) })
          .pipe(Stream.runDrain)
        assert.match((yield* failureOf(cluster, refused)).message, /expected a position/)
      })
  )

  feedTest(
    "if the state machine throws at an item, the subscription delivers the earlier ones and fails with InvalidQuery",
    { size: 1 },
    (cluster, remote) =>
      Effect.gen(function* () {
        yield* cluster.awaitLeader()
        const client = yield* remote.client()
        const { run, seen } = subscriber(client)
        const reading = yield* fork(Effect.result(run))
        // The stream throws when it reaches `Feed.poison`.
        for (const text of ["a", Feed.poison, "b"]) yield* cluster.at().Append({ text })
        const ended = yield* cluster.drive(Fiber.join(reading))
        assert(Result.isFailure(ended))
        assert.strictEqual(specificOf(ended.failure.reason)._tag, "InvalidQuery")
        assert.deepStrictEqual(seen, ["a"])
      })
  )

  feedTest(
    "a subscription beyond maxClientStreams fails with Overloaded, until another one has ended",
    { size: 1, config: { maxClientStreams: 2 } },
    (cluster, remote) =>
      Effect.gen(function* () {
        yield* cluster.awaitLeader()
        const client = yield* remote.client()

        // Two subscriptions reach the limit, so a third is refused.
        const first = subscriber(client)
        const reading = yield* fork(first.run)
        yield* fork(subscriber(client).run)
        yield* cluster.advance(100)
        const { reason } = yield* failureOf(cluster, subscriber(client).run)
        assert.deepInclude(reason, { _tag: "Overloaded", bound: "maxClientStreams" })

        // Ending the first one makes room for a new one.
        yield* Fiber.interrupt(reading)
        const next = subscriber(client)
        yield* fork(next.run)
        yield* cluster.at().Append({ text: "a" })
        yield* cluster.until("there is capacity again", () => next.seen.length === 1)
        assert.deepStrictEqual(first.seen, [])
      })
  )

  feedTest(
    "when all nodes are down, a subscription fails with Unreachable after the client's timeout",
    { size: 3 },
    (cluster, remote) =>
      Effect.gen(function* () {
        yield* cluster.awaitLeader()
        const timeoutMillis = 3000
        const client = yield* remote.client({ timeout: timeoutMillis })
        const { run, seen } = subscriber(client)
        const reading = yield* fork(Effect.result(run))
        yield* cluster.at().Append({ text: "a" })
        yield* cluster.until("it arrives", () => seen.length === 1)
        // The subscription outlives its timeout of 3 seconds, which must count only from the loss of its
        // node.
        yield* cluster.advance("10 seconds")
        for (const nodeId of cluster.nodeIds) yield* remote.kill(nodeId)
        yield* cluster.advance(timeoutMillis - 100)
        assert.isUndefined(reading.pollUnsafe())
        const ended = yield* cluster.drive(Fiber.join(reading))
        assert(Result.isFailure(ended))
        assert.strictEqual(ended.failure.reason._tag, "Unreachable")
      })
  )

  feedTest(
    "closing a client fails its running subscription, and any later one, with ShuttingDown",
    { size: 1 },
    (cluster, remote) =>
      Effect.gen(function* () {
        yield* cluster.awaitLeader()
        const scope = yield* Scope.fork(yield* Effect.scope)
        const client = yield* Scope.provide(remote.client(), scope)
        const reading = yield* fork(Effect.flip(subscriber(client).run))
        yield* cluster.advance(100)
        yield* Scope.close(scope, Exit.void)
        const runningError = yield* cluster.drive(Fiber.join(reading))
        assert.strictEqual(specificOf(runningError.reason)._tag, "ShuttingDown")
        const laterError = yield* failureOf(cluster, subscriber(client).run)
        assert.strictEqual(specificOf(laterError.reason)._tag, "ShuttingDown")
      })
  )
})

/** Subscriptions of a remote client: every item arrives once and in order, whatever happens to the nodes. */
import { assert } from "@effect/vitest"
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

/** A subscriber that remembers what it has seen, and continues from there. */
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
        Effect.sync(() => void seen.push(Feed.textOf(item)))
      )
    )
  )
  return { seen, requests, run }
}

const start = <A, E>(effect: Effect.Effect<A, E>) => Effect.forkChild(effect, { startImmediately: true })

/** The error of a subscription that ends. */
const failureOf = (cluster: FeedCluster, run: Effect.Effect<void, RaftError>) =>
  cluster.drive(Effect.flip(run), { within: "30 seconds" })

if (includesSlow)
  feedTest("every item arrives once and in order while nodes are killed", { size: 3 }, (cluster, remote) =>
    Effect.gen(function* () {
      yield* cluster.awaitLeader()
      const client = yield* remote.client()
      const { requests, run, seen } = subscriber(client)
      const reading = yield* start(run)
      const count = 200
      for (let at = 0; at < count; at++) {
        // With an unknown outcome a command may be there or not; the subscriber must agree with the state.
        yield* Effect.result(cluster.drive(client.Append({ text: `${at}` }), { within: "30 seconds" }))
        if (at % 20 !== 10) continue
        const killed = cluster.nodeIds[((at / 10 - 1) / 2) % 3]!
        yield* remote.kill(killed)
        yield* cluster.advance(at * 5)
        yield* remote.start(killed)
      }
      const written = yield* cluster.read(Feed.textsIn)
      assert.isAtLeast(written.length, count - 10)
      yield* cluster.until("all items have arrived", () => seen.length >= written.length)
      assert.deepStrictEqual(seen, written)
      assert.isAtLeast(requests.length, 3)
      yield* Fiber.interrupt(reading)
    })
  )

feedTest("a subscription continues at another node when its node stops", { size: 3 }, (cluster, remote) =>
  Effect.gen(function* () {
    yield* cluster.awaitLeader()
    const client = yield* remote.client()
    const { requests, run, seen } = subscriber(client)
    yield* start(run)
    yield* cluster.at().Append({ text: "a" })
    yield* cluster.until("it arrives", () => seen.length === 1)
    for (const nodeId of cluster.nodeIds) {
      yield* cluster.stop(nodeId)
      yield* remote.close(nodeId)
      yield* cluster.at().Append({ text: `without ${nodeId}` })
      yield* cluster.until("it arrives", () => seen.at(-1) === `without ${nodeId}`)
      yield* remote.start(nodeId)
    }
    assert.lengthOf(seen, 4)
    assert.isAtMost(requests.length, 5)
  })
)

feedTest("a subscription leaves a node that has lost the leader", { size: 3 }, (cluster, remote) =>
  Effect.gen(function* () {
    yield* cluster.awaitLeader()
    const client = yield* remote.client()
    const { run, seen } = subscriber(client)
    yield* start(run)
    for (const nodeId of cluster.nodeIds) {
      cluster.network.isolate(nodeId)
      const among = cluster.nodeIds.filter((other) => other !== nodeId)
      const leader = yield* cluster.awaitLeader({ among })
      yield* cluster.at(leader).Append({ text: `without ${nodeId}` })
      yield* cluster.until("it arrives", () => seen.at(-1) === `without ${nodeId}`)
      cluster.network.heal()
    }
    assert.lengthOf(seen, 3)
  })
)

const kilobytes = (count: number) => "x".repeat(count * 1000)

feedTest("a slow consumer gets everything, and the node waits for it", { size: 1 }, (cluster, remote) =>
  Effect.gen(function* () {
    yield* cluster.awaitLeader()
    const client = yield* remote.client()
    for (let at = 0; at < 100; at++) yield* cluster.at().Append({ text: `${at}${kilobytes(20)}` })
    Feed.counts.takenBytes = 0
    const { run, seen } = subscriber(client, Effect.sleep(10))
    yield* start(run)
    let aheadBytes = 0
    yield* cluster.until("everything has arrived", () => {
      aheadBytes = Math.max(aheadBytes, Feed.counts.takenBytes - seen.length * 20_000)
      return seen.length === 100
    })
    assert.deepStrictEqual(
      seen.map((text) => Number.parseInt(text, 10)),
      Array.from({ length: 100 }, (_, at) => at)
    )
    assert.isAtMost(aheadBytes, 600_000)
  })
)

feedTest(
  "a lost connection repeats nothing that the consumer has yet to process",
  { size: 1 },
  (cluster, remote) =>
    Effect.gen(function* () {
      yield* cluster.awaitLeader()
      const client = yield* remote.client()
      const { requests, run, seen } = subscriber(client, Effect.sleep(10))
      yield* start(run)
      for (let at = 0; at < 50; at++) yield* cluster.at().Append({ text: `${at}` })
      while (seen.length < 50) {
        remote.clientNetwork.cut(addressOf(cluster.nodeIds[0]!))
        yield* cluster.advance(35)
      }
      yield* cluster.at().Append({ text: "last" })
      yield* cluster.until("the last one arrives", () => seen.includes("last"))
      assert.deepStrictEqual(seen, yield* cluster.read(Feed.textsIn))
      assert.isAtLeast(requests.length, 2)
    })
)

feedTest(
  "a consumer that stops costs a limited number of bytes, and others get their items",
  { size: 1 },
  (cluster, remote) =>
    Effect.gen(function* () {
      yield* cluster.awaitLeader()
      const client = yield* remote.client()
      Feed.counts.takenBytes = 0
      const stopped = subscriber(client, Effect.never)
      yield* start(stopped.run)
      yield* cluster.at().Append({ text: kilobytes(20) })
      yield* cluster.until("an item was taken", () => Feed.counts.takenBytes > 0)
      for (let at = 0; at < 100; at++) yield* cluster.at().Append({ text: kilobytes(20) })
      assert.isAtMost(Feed.counts.takenBytes, 600_000)
      const other = subscriber(client)
      yield* start(other.run)
      yield* cluster.until("the other one gets everything", () => other.seen.length === 101)
    })
)

feedTest("the node closes a subscription when its consumer ends", { size: 1 }, (cluster, remote) =>
  Effect.gen(function* () {
    yield* cluster.awaitLeader()
    const client = yield* remote.client()
    Feed.counts.open = 0
    yield* cluster.at().Append({ text: "a" })
    const request = () => Feed.requestFrom(0)
    const taken = client.channel.subscribe({ request }).pipe(Stream.take(1), Stream.runCollect)
    assert.deepStrictEqual((yield* cluster.drive(taken)).map(Feed.textOf), ["a"])
    const waiting = yield* start(
      client.channel.subscribe({ request: () => Feed.requestFrom(1) }).pipe(Stream.runDrain)
    )
    yield* cluster.until("one is open", () => Feed.counts.open === 1)
    yield* Fiber.interrupt(waiting)
    yield* cluster.until("none is open", () => Feed.counts.open === 0)
    yield* start(subscriber(client).run)
    yield* cluster.until("one is open", () => Feed.counts.open === 1)
    remote.clientNetwork.cut(addressOf(cluster.nodeIds[0]!))
    assert.strictEqual(Feed.counts.open, 0, "the connection has ended")
  })
)

feedTest("a request that the machine refuses fails with its message", { size: 1 }, (cluster, remote) =>
  Effect.gen(function* () {
    yield* cluster.awaitLeader()
    const client = yield* remote.client()
    const refused = client.channel.subscribe({ request: () => Feed.requestFrom(0.5) }).pipe(Stream.runDrain)
    assert.match((yield* failureOf(cluster, refused)).message, /expected a position/)
    const { run, seen } = subscriber(client)
    const reading = yield* start(Effect.result(run))
    for (const command of ["a", Feed.poison, "b"]) yield* cluster.at().Append({ text: command })
    const ended = yield* cluster.drive(Fiber.join(reading))
    assert.isTrue(Result.isFailure(ended) && specificOf(ended.failure.reason)._tag === "InvalidQuery")
    assert.deepStrictEqual(seen, ["a"])
  })
)

feedTest(
  "more subscriptions than the node allows for a connection fail with Overloaded",
  { size: 1, config: { maxClientStreams: 2 } },
  (cluster, remote) =>
    Effect.gen(function* () {
      yield* cluster.awaitLeader()
      const client = yield* remote.client()
      const first = subscriber(client)
      const reading = yield* start(first.run)
      yield* start(subscriber(client).run)
      yield* cluster.advance(100)
      const { reason } = yield* failureOf(cluster, subscriber(client).run)
      assert.isTrue(reason._tag === "Overloaded" && reason.bound === "maxClientStreams")
      yield* Fiber.interrupt(reading)
      const next = subscriber(client)
      yield* start(next.run)
      yield* cluster.at().Append({ text: "a" })
      yield* cluster.until("there is capacity again", () => next.seen.length === 1)
      assert.deepStrictEqual(first.seen, [])
    })
)

feedTest("without any node a subscription fails after the timeout", { size: 3 }, (cluster, remote) =>
  Effect.gen(function* () {
    yield* cluster.awaitLeader()
    const client = yield* remote.client({ timeout: 3000 })
    const { run, seen } = subscriber(client)
    const reading = yield* start(Effect.result(run))
    yield* cluster.at().Append({ text: "a" })
    yield* cluster.until("it arrives", () => seen.length === 1)
    yield* cluster.advance("10 seconds")
    for (const nodeId of cluster.nodeIds) yield* remote.kill(nodeId)
    yield* cluster.advance(2900)
    assert.isUndefined(reading.pollUnsafe())
    const ended = yield* cluster.drive(Fiber.join(reading))
    assert.isTrue(Result.isFailure(ended) && ended.failure.reason._tag === "Unreachable")
  })
)

feedTest("a subscription ends when its client is closed", { size: 1 }, (cluster, remote) =>
  Effect.gen(function* () {
    yield* cluster.awaitLeader()
    const scope = yield* Scope.fork(yield* Effect.scope)
    const client = yield* Scope.provide(remote.client(), scope)
    const reading = yield* start(Effect.flip(subscriber(client).run))
    yield* cluster.advance(100)
    yield* Scope.close(scope, Exit.void)
    assert.strictEqual(specificOf((yield* cluster.drive(Fiber.join(reading))).reason)._tag, "ShuttingDown")
    assert.strictEqual(
      specificOf((yield* failureOf(cluster, subscriber(client).run)).reason)._tag,
      "ShuttingDown"
    )
  })
)

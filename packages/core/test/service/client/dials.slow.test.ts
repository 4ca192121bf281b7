/** How often clients dial when nodes are slow. A slow node must not get more work because it is slow. */
import { assert } from "@effect/vitest"
import * as Clock from "effect/Clock"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as FiberSet from "effect/FiberSet"
import * as Semaphore from "effect/Semaphore"
import * as Stream from "effect/Stream"
import {
  ConnectFailed,
  RaftClientTransport
} from "../../../src/internal/service/ports/RaftClientTransport.ts"
import type { ClientOptions } from "../../../src/RaftConfig.ts"
import { NotLeader } from "../../../src/RaftError.ts"
import {
  addressOf,
  clientTest,
  makeClient,
  type RemoteAccess,
  type TallyCluster
} from "../../support/ClientTest.ts"
import { Tally } from "../../support/Tally.ts"

/**
 * Each node works off its handshakes one at a time, also those whose client has left. The leader is the first
 * endpoint, and the endpoint "silent" never answers.
 */
const setUp = Effect.fnUntraced(function* (cluster: TallyCluster, { clientNetwork }: RemoteAccess) {
  const leader = yield* cluster.awaitLeader()
  yield* cluster.advance(100)
  const endpoints = [leader, ...cluster.nodeIds.filter((id) => id !== leader)].map(addressOf)
  const processors = new Map(endpoints.map((endpoint) => [endpoint, Semaphore.makeUnsafe(1)]))
  const run = yield* FiberSet.makeRuntime<never, unknown, never>()
  const delays = { handshakeMillis: 0, requestMillis: 0 }
  const dials: Array<string> = []
  const sent: Array<string> = []
  /** The endpoints whose host answers no dial. */
  const vanished = new Set<string>()
  /** The nodes that answer each request with a redirect, and its target. */
  const redirects = new Map<string, string>()
  const transport = RaftClientTransport.of({
    ...clientNetwork.transport,
    connect: Effect.fnUntraced(function* (options) {
      dials.push(options.endpoint)
      if (options.endpoint === "silent") return yield* Effect.never
      if (vanished.has(options.endpoint)) {
        yield* Effect.sleep(options.dialTimeoutMillis ?? Infinity)
        return yield* new ConnectFailed({ endpoint: options.endpoint, detail: "no answer", isRefusal: false })
      }
      if (cluster.nodeIds.some((id) => addressOf(id) === options.endpoint && cluster.isUp(id)))
        yield* Fiber.join(
          run(processors.get(options.endpoint)!.withPermit(Effect.sleep(delays.handshakeMillis)))
        )
      const { handshake, send } = yield* clientNetwork.transport.connect(options)
      return {
        handshake,
        send: (request) => {
          sent.push(request._tag)
          const leaderAt = redirects.get(options.endpoint)
          if (leaderAt !== undefined) {
            const answer = {
              _tag: "Failed",
              id: request.id,
              reason: new NotLeader({ leader }),
              leaderAt
            } as const
            run(
              Effect.delay(
                Effect.sync(() => options.handler.onAnswers([answer])),
                1
              )
            )
            return true
          }
          if (delays.requestMillis === 0) return send(request)
          run(
            Effect.delay(
              Effect.sync(() => send(request)),
              delays.requestMillis
            )
          )
          return true
        }
      }
    })
  })
  const connect = (options?: Partial<ClientOptions>) =>
    Effect.provideService(
      makeClient(Tally, { endpoints, clusterName: "test", ...options }),
      RaftClientTransport,
      transport
    )
  return { connect, delays, dials, endpoints, leader, redirects, sent, vanished }
})

const three = { size: 3 }
const text = "x"
const all = { concurrency: "unbounded" } as const

clientTest("at a failover, each client dials each busy node at most once", three, (cluster, remote) =>
  Effect.gen(function* () {
    const { connect, delays, dials, endpoints, leader } = yield* setUp(cluster, remote)
    const clients = yield* Effect.replicateEffect(connect(), 20)
    const writeAll = cluster.drive(Effect.forEach(clients, ({ Append }) => Append({ text }), all))
    yield* writeAll
    dials.length = 0
    delays.handshakeMillis = 250
    yield* remote.kill(leader)
    assert.strictEqual(Math.max(...(yield* writeAll)), 40)
    for (const endpoint of endpoints.slice(1))
      assert.isAtMost(dials.filter((each) => each === endpoint).length, 20)
    assert.isAtMost(dials.length, 3 * 20)

    yield* cluster.advance("8 seconds")
    assert.strictEqual(remote.clientNetwork.connections(), 20, "the spare connections are closed")
  })
)

clientTest("a subscription dials each slow node once, and keeps one connection", three, (cluster, remote) =>
  Effect.gen(function* () {
    const { connect, delays, dials, endpoints } = yield* setUp(cluster, remote)
    delays.handshakeMillis = 5500
    yield* cluster.drive(Stream.runHead((yield* connect()).Count.changes()))
    assert.sameMembers(dials, endpoints)
    yield* cluster.advance("8 seconds")
    assert.strictEqual(remote.clientNetwork.connections(), 1)
  })
)

for (const [requestMillis, probes] of [
  [200, 0],
  [900, 1]
] as const)
  clientTest(
    `a leader that answers in ${requestMillis} ms causes ${probes} more dials`,
    three,
    (cluster, remote) =>
      Effect.gen(function* () {
        const { connect, delays, dials } = yield* setUp(cluster, remote)
        const client = yield* connect()
        delays.requestMillis = requestMillis
        for (let count = 1; count <= 20; count++)
          assert.strictEqual(yield* cluster.drive(client.Append({ text })), count)
        assert.lengthOf(dials, 1 + probes)
        yield* cluster.advance("13 seconds")
        assert.strictEqual(remote.clientNetwork.connections(), 1)
      })
  )

clientTest(
  "a silent endpoint costs one connect timeout, and is dialled again only after eight",
  three,
  (cluster, remote) =>
    Effect.gen(function* () {
      const { connect, dials, endpoints } = yield* setUp(cluster, remote)
      const client = yield* connect({ endpoints: ["silent", ...endpoints] })
      assert.strictEqual(yield* cluster.drive(client.Append({ text }), { within: 1050 }), 1)
      dials.length = 0
      const lost = yield* connect({ endpoints: ["silent"] })
      yield* cluster.drive(Effect.flip(lost.Append({ text })), { within: "11 seconds" })
      assert.lengthOf(dials, 2)
    })
)

clientTest("a refusal that arrives after the connect timeout reaches the caller", three, (cluster, remote) =>
  Effect.gen(function* () {
    const { connect, delays } = yield* setUp(cluster, remote)
    delays.handshakeMillis = 1500
    const { Append } = yield* connect({ clusterName: "other" })
    assert.include(
      (yield* cluster.drive(Effect.flip(Append({ text })), { within: "4 seconds" })).message,
      "refuses"
    )
  })
)

clientTest("a client does not follow the redirect of an old handshake", three, (cluster, remote) =>
  Effect.gen(function* () {
    const { connect, dials, endpoints, leader } = yield* setUp(cluster, remote)
    const follower = cluster.nodeIds.find((id) => id !== leader)!
    const { Append } = yield* connect({ endpoints: [addressOf(follower)] })
    yield* cluster.drive(Append({ text }))
    yield* cluster.drive(cluster.raftNode(leader).transferLeadership({ to: follower }))
    assert.strictEqual(yield* cluster.drive(Append({ text }), { within: 100 }), 2)
    assert.deepStrictEqual(dials, [addressOf(follower), endpoints[0]])
  })
)

clientTest(
  "a client keeps its connection to a node that has redirected a command",
  three,
  (cluster, remote) =>
    Effect.gen(function* () {
      const { connect, dials, leader } = yield* setUp(cluster, remote)
      const follower = cluster.nodeIds.find((id) => id !== leader)!
      const { Append } = yield* connect()
      yield* cluster.drive(Append({ text }))
      yield* cluster.drive(cluster.raftNode(leader).transferLeadership({ to: follower }))
      assert.strictEqual(yield* cluster.drive(Append({ text })), 2)
      yield* cluster.drive(cluster.raftNode(follower).transferLeadership({ to: leader }))
      assert.strictEqual(yield* cluster.drive(Append({ text })), 3)
      assert.deepStrictEqual(dials, [leader, follower].map(addressOf))
    })
)

clientTest("after an eviction, a client logs in again instead of using a spare", three, (cluster, remote) =>
  Effect.gen(function* () {
    const { connect, dials, endpoints } = yield* setUp(cluster, remote)
    const { Count } = yield* connect({ endpoints: [endpoints[1]!] })
    yield* cluster.drive(Count())
    const eviction = { isEvicted: true, isSilent: false }
    remote.clientNetwork.cut(endpoints[0]!, eviction)
    yield* cluster.drive(Count())
    assert.deepStrictEqual(dials, [endpoints[1], endpoints[0], endpoints[1], endpoints[0]])
  })
)

clientTest(
  "a client dials an address again after its host was silent for two connect timeouts",
  three,
  (cluster, remote) =>
    Effect.gen(function* () {
      const { connect, endpoints, vanished } = yield* setUp(cluster, remote)
      vanished.add(endpoints[0]!)
      const { Append } = yield* connect({ endpoints: [endpoints[0]!], connectTimeout: 500 })
      const write = yield* Effect.forkChild(Append({ text }), { startImmediately: true })
      yield* cluster.advance(100)
      vanished.clear()
      assert.strictEqual(yield* cluster.drive(Fiber.join(write), { within: 1000 }), 1)
    })
)

clientTest(
  "a node that is listed twice is asked about a stalled leader only once",
  three,
  (cluster, remote) =>
    Effect.gen(function* () {
      const { connect, delays, endpoints, sent } = yield* setUp(cluster, remote)
      const { Append } = yield* connect({ endpoints: endpoints.toSpliced(1, 0, endpoints[1]!) })
      Object.assign(delays, { handshakeMillis: 10, requestMillis: 900 })
      yield* cluster.drive(Append({ text }))
      assert.lengthOf(
        sent.filter((tag) => tag === "AwaitLeader"),
        1
      )
    })
)

clientTest(
  "a handshake with the leader that finishes while the client waits for another node is used at once",
  three,
  (cluster, remote) =>
    Effect.gen(function* () {
      const { connect, delays, dials, endpoints } = yield* setUp(cluster, remote)
      delays.handshakeMillis = 1200
      const { Append } = yield* connect({ endpoints: [endpoints[0]!, "silent"] })
      assert.strictEqual(yield* cluster.drive(Append({ text }), { within: 1210 }), 1)
      assert.deepStrictEqual(dials, [endpoints[0], "silent"])
    })
)

clientTest(
  "a handshake that finishes while the client uses a follower comes before the next endpoint",
  three,
  (cluster, remote) =>
    Effect.gen(function* () {
      const { connect, delays, dials, endpoints } = yield* setUp(cluster, remote)
      const [leader, follower] = [endpoints[0]!, endpoints[1]!]
      Object.assign(delays, { handshakeMillis: 1200, requestMillis: 900 })
      const { Count } = yield* connect({ endpoints: [leader, follower, "silent"], stallTimeout: 5000 })
      const read = yield* Effect.forkChild(Count(), { startImmediately: true })
      yield* cluster.advance(500)
      delays.handshakeMillis = 0
      yield* cluster.advance(800)
      delays.requestMillis = 0
      remote.clientNetwork.cut(follower)
      assert.strictEqual(yield* cluster.drive(Fiber.join(read), { within: 200 }), 0)
      assert.deepStrictEqual(dials, [leader, follower])
    })
)

clientTest(
  "redirects in a circle are paced, also while a late handshake is unused",
  three,
  (cluster, remote) =>
    Effect.gen(function* () {
      const { connect, delays, endpoints, redirects, sent } = yield* setUp(cluster, remote)
      for (const endpoint of endpoints) redirects.set(endpoint, endpoints[1]!)
      delays.handshakeMillis = 1002
      const { Append } = yield* connect()
      yield* Effect.forkChild(Append({ text }), { startImmediately: true })
      yield* cluster.advance(500)
      delays.handshakeMillis = 0
      yield* cluster.advance(4000)
      // A node that names itself is asked twice in each visit, because it might forward.
      assert.isBelow(sent.length, 150)
    })
)

clientTest(
  "a client whose own process stalls during a handshake does not dial another node",
  three,
  (cluster, remote) =>
    Effect.gen(function* () {
      const { connect, delays, dials, endpoints } = yield* setUp(cluster, remote)
      const clock = yield* Clock.Clock
      const stallEndMillis = clock.currentTimeMillisUnsafe() + 1500
      const stalling: Clock.Clock = Object.assign(Object.create(clock) as Clock.Clock, {
        sleep: (duration: Duration.Duration) =>
          clock.sleep(
            Duration.max(duration, Duration.millis(stallEndMillis - clock.currentTimeMillisUnsafe()))
          )
      })
      delays.handshakeMillis = 1600
      const { Append } = yield* Effect.provideService(connect(), Clock.Clock, stalling)
      assert.strictEqual(yield* cluster.drive(Append({ text })), 1)
      assert.deepStrictEqual(dials, [endpoints[0]])
    })
)

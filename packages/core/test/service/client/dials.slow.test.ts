/**
 * Tests how often clients dial when nodes are slow. A node must not get more work because it is slow. The
 * clients and the nodes are real. The networks and the clock are simulated, and `setUp` adds the delays.
 *
 * - An _endpoint_ is an address at which a client looks for a node.
 * - A _dial_ is an attempt to connect. It ends with a _handshake_, in which a follower also names the leader.
 * - After the _connect timeout_ (1 second), a client tries the next endpoint. But it lets the handshake
 *   continue, for up to eight connect timeouts in all.
 * - A _spare_ is an open connection that the client is not using. It is closed after 5 seconds.
 * - After the _stall timeout_ (300 ms) without an answer, a client asks another node for a new leader, with
 *   the request `AwaitLeader`.
 */
import { assert, describe } from "@effect/vitest"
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
import type { NodeId } from "../../../src/internal/raft/model/NodeId.ts"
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
 * Wraps the clients' transport, so that a test can observe and disturb it.
 *
 * Each node handles its handshakes one at a time, even those whose client has given up, so needless dials
 * delay the others. A dial to the special endpoint "silent" never ends.
 */
const makeSlowTransport = Effect.fnUntraced(function* (
  cluster: TallyCluster,
  { clientNetwork }: RemoteAccess,
  leader: NodeId
) {
  const endpoints = cluster.nodeIds.map(addressOf)
  const handshakeLocks = new Map(endpoints.map((endpoint) => [endpoint, Semaphore.makeUnsafe(1)]))
  const runInBackground = yield* FiberSet.makeRuntime<never, unknown, never>()
  const runAfter = (millis: number, action: () => unknown) =>
    runInBackground(Effect.delay(Effect.sync(action), millis))

  /**
   * How long a node needs for a handshake, and a request to reach its node. Tests change both at any time.
   */
  const delays = { handshakeMillis: 0, requestMillis: 0 }
  /** The endpoint of each dial so far. */
  const dials: Array<string> = []
  /** The tag of each request so far. */
  const sent: Array<string> = []
  /** The endpoints whose host does not answer, so that a dial fails at its `dialTimeoutMillis`. */
  const vanished = new Set<string>()
  /** The endpoints that answer each request with a redirect, and the address that each of them names. */
  const redirects = new Map<string, string>()

  const transport = RaftClientTransport.of({
    ...clientNetwork.transport,
    connect: Effect.fnUntraced(function* (options) {
      const { endpoint } = options
      dials.push(endpoint)
      if (endpoint === "silent") return yield* Effect.never
      if (vanished.has(endpoint)) {
        yield* Effect.sleep(options.dialTimeoutMillis ?? Infinity)
        return yield* new ConnectFailed({ endpoint, detail: "no answer", isRefusal: false })
      }
      const isNodeUp = cluster.nodeIds.some((id) => addressOf(id) === endpoint && cluster.isUp(id))
      if (isNodeUp) {
        // The node's work has a fiber of its own, so that it continues if this dial is interrupted.
        const work = handshakeLocks.get(endpoint)!.withPermit(Effect.sleep(delays.handshakeMillis))
        yield* Fiber.join(runInBackground(work))
      }
      const { handshake, send } = yield* clientNetwork.transport.connect(options)
      return {
        handshake,
        send: (request) => {
          sent.push(request._tag)
          const leaderAt = redirects.get(endpoint)
          if (leaderAt !== undefined) {
            const reason = new NotLeader({ leader })
            runAfter(1, () =>
              options.handler.onAnswers([{ _tag: "Failed", id: request.id, reason, leaderAt }])
            )
            return true
          }
          if (delays.requestMillis === 0) return send(request)
          runAfter(delays.requestMillis, () => send(request))
          return true
        }
      }
    })
  })
  return { transport, delays, dials, redirects, sent, vanished }
})

/**
 * Waits for a leader. Returns the controls of `makeSlowTransport`, and `connect`, which makes a client with
 * that transport. By default, that client knows all `endpoints`, of which the first is the leader's.
 */
const setUp = Effect.fnUntraced(function* (cluster: TallyCluster, remote: RemoteAccess) {
  const leader = yield* cluster.awaitLeader()
  yield* cluster.advance(100)
  const followers = cluster.nodeIds.filter((id) => id !== leader)
  const follower = followers[0]!
  const endpoints = [leader, ...followers].map(addressOf)
  const { transport, ...controls } = yield* makeSlowTransport(cluster, remote, leader)
  const connect = (options?: Partial<ClientOptions>) =>
    Effect.provideService(
      makeClient(Tally, { endpoints, clusterName: "test", ...options }),
      RaftClientTransport,
      transport
    )
  return {
    ...controls,
    connect,
    endpoints,
    leader,
    follower,
    leaderAddress: addressOf(leader),
    followerAddress: addressOf(follower)
  }
})

/**
 * A clock like `clock`, on which no timer fires during the next `stallMillis`, as if its process were
 * blocked.
 */
const stalledFor = (clock: Clock.Clock, stallMillis: number): Clock.Clock => {
  const stallEndMillis = clock.currentTimeMillisUnsafe() + stallMillis
  const sleep = (duration: Duration.Duration) => {
    const restOfStall = Duration.millis(stallEndMillis - clock.currentTimeMillisUnsafe())
    return clock.sleep(Duration.max(duration, restOfStall))
  }
  return Object.assign(Object.create(clock) as Clock.Clock, { sleep })
}

/** The default of the option `connectTimeout`. */
const connectTimeoutMillis = 1000
/** Longer than the 5 seconds for which a client keeps a spare. */
const untilSparesAreClosed = "8 seconds"

const threeNodes = { size: 3 }
/** The payload of every `Append`, which returns the number of texts that have been appended so far. */
const text = "x"

describe("slow handshakes", () => {
  clientTest("at a failover, each client dials each busy node at most once", threeNodes, (cluster, remote) =>
    Effect.gen(function* () {
      const { connect, delays, dials, endpoints, leader } = yield* setUp(cluster, remote)
      const clientCount = 20
      const clients = yield* Effect.replicateEffect(connect(), clientCount)
      const writeWithAll = cluster.drive(
        Effect.forEach(clients, ({ Append }) => Append({ text }), { concurrency: "unbounded" })
      )
      yield* writeWithAll

      // The leader crashes. A node needs five seconds for the handshakes of all clients, so most of them
      // exceed the connect timeout.
      dials.length = 0
      delays.handshakeMillis = 250
      yield* remote.kill(leader)
      const counts = yield* writeWithAll
      assert.strictEqual(Math.max(...counts), 2 * clientCount)
      for (const survivor of endpoints.slice(1))
        assert.isAtMost(dials.filter((endpoint) => endpoint === survivor).length, clientCount)
      assert.isAtMost(dials.length, endpoints.length * clientCount)

      yield* cluster.advance(untilSparesAreClosed)
      assert.strictEqual(remote.clientNetwork.connections(), clientCount, "the spare connections are closed")
    })
  )

  clientTest(
    "a subscription dials each slow node once, and keeps one connection",
    threeNodes,
    (cluster, remote) =>
      Effect.gen(function* () {
        const { connect, delays, dials, endpoints } = yield* setUp(cluster, remote)
        // That is long enough for the client to go through all endpoints and return to the first.
        delays.handshakeMillis = 5500
        const { Count } = yield* connect()
        yield* cluster.drive(Stream.runHead(Count.changes()))
        assert.sameMembers(dials, endpoints)
        yield* cluster.advance(untilSparesAreClosed)
        assert.strictEqual(remote.clientNetwork.connections(), 1)
      })
  )

  clientTest(
    "a refusal that arrives after the connect timeout reaches the caller",
    threeNodes,
    (cluster, remote) =>
      Effect.gen(function* () {
        const { connect, delays } = yield* setUp(cluster, remote)
        delays.handshakeMillis = 1500
        // The nodes refuse a client that names another cluster.
        const { Append } = yield* connect({ clusterName: "other" })
        const error = yield* cluster.drive(Effect.flip(Append({ text })), { within: "4 seconds" })
        assert.include(error.message, "refuses")
      })
  )

  clientTest(
    "a handshake with the leader that finishes while the client waits for another node is used at once",
    threeNodes,
    (cluster, remote) =>
      Effect.gen(function* () {
        const { connect, delays, dials, leaderAddress } = yield* setUp(cluster, remote)
        // At 1000 ms the client moves on to the silent endpoint, for which it would wait until 2000 ms.
        delays.handshakeMillis = 1200
        const { Append } = yield* connect({ endpoints: [leaderAddress, "silent"] })
        assert.strictEqual(yield* cluster.drive(Append({ text }), { within: 1210 }), 1)
        assert.deepStrictEqual(dials, [leaderAddress, "silent"])
      })
  )

  clientTest(
    "a client that loses its connection uses a handshake that has finished meanwhile, instead of dialling the next endpoint",
    threeNodes,
    (cluster, remote) =>
      Effect.gen(function* () {
        const { connect, delays, dials, followerAddress, leaderAddress } = yield* setUp(cluster, remote)
        delays.handshakeMillis = 1200
        delays.requestMillis = 900
        const { Count } = yield* connect({
          endpoints: [leaderAddress, followerAddress, "silent"],
          stallTimeout: 5000
        })
        const read = yield* Effect.forkChild(Count(), { startImmediately: true })

        // Only the handshake with the leader is slow. At 1000 ms the client moves on to the follower, and
        // sends its query there. At 1200 ms the handshake with the leader finishes, and becomes a spare.
        yield* cluster.advance(500)
        delays.handshakeMillis = 0
        yield* cluster.advance(800)

        // At 1300 ms the connection to the follower breaks, before the query has arrived.
        delays.requestMillis = 0
        remote.clientNetwork.cut(followerAddress)
        assert.strictEqual(yield* cluster.drive(Fiber.join(read), { within: 200 }), 0)
        assert.deepStrictEqual(dials, [leaderAddress, followerAddress])
      })
  )

  clientTest(
    "a client whose own process stalls during a handshake does not dial another node",
    threeNodes,
    (cluster, remote) =>
      Effect.gen(function* () {
        const { connect, delays, dials, leaderAddress } = yield* setUp(cluster, remote)
        // The handshake ends 100 ms after the stall. That is after the connect timeout, but the node is not
        // to blame.
        const stallingClock = stalledFor(yield* Clock.Clock, 1500)
        delays.handshakeMillis = 1600
        const { Append } = yield* Effect.provideService(connect(), Clock.Clock, stallingClock)
        assert.strictEqual(yield* cluster.drive(Append({ text })), 1)
        assert.deepStrictEqual(dials, [leaderAddress])
      })
  )
})

describe("endpoints that do not answer", () => {
  clientTest(
    "a silent endpoint delays a call by one connect timeout, and is dialled again only after eight of them",
    threeNodes,
    (cluster, remote) =>
      Effect.gen(function* () {
        const { connect, dials, endpoints } = yield* setUp(cluster, remote)
        const client = yield* connect({ endpoints: ["silent", ...endpoints] })
        assert.strictEqual(
          yield* cluster.drive(client.Append({ text }), { within: connectTimeoutMillis + 50 }),
          1
        )

        // A client that knows no other endpoint keeps trying until its call times out, after ten seconds.
        dials.length = 0
        const stranded = yield* connect({ endpoints: ["silent"] })
        const call = yield* Effect.forkChild(Effect.flip(stranded.Append({ text })), {
          startImmediately: true
        })
        yield* cluster.advance(8 * connectTimeoutMillis - 100)
        assert.lengthOf(dials, 1)
        yield* cluster.drive(Fiber.join(call), { within: 3100 })
        assert.lengthOf(dials, 2)
      })
  )

  clientTest(
    "a client dials an address again after its host was silent for two connect timeouts",
    threeNodes,
    (cluster, remote) =>
      Effect.gen(function* () {
        const { connect, leaderAddress, vanished } = yield* setUp(cluster, remote)
        vanished.add(leaderAddress)
        const { Append } = yield* connect({ endpoints: [leaderAddress], connectTimeout: 500 })
        const write = yield* Effect.forkChild(Append({ text }), { startImmediately: true })
        yield* cluster.advance(100)
        // The host is back, but the first dial hangs until 1000 ms. Only a second one can succeed.
        vanished.clear()
        assert.strictEqual(yield* cluster.drive(Fiber.join(write), { within: 1000 }), 1)
      })
  )
})

describe("a leader that answers slowly", () => {
  // Only the second leader exceeds the stall timeout. The client then asks one other node, once for all
  // calls.
  for (const { extraDials, requestMillis, result } of [
    { requestMillis: 200, extraDials: 0, result: "no extra dial" },
    { requestMillis: 900, extraDials: 1, result: "one extra dial in all" }
  ])
    clientTest(
      `20 calls to a leader that answers in ${requestMillis} ms cause ${result}`,
      threeNodes,
      (cluster, remote) =>
        Effect.gen(function* () {
          const { connect, delays, dials } = yield* setUp(cluster, remote)
          const client = yield* connect()
          delays.requestMillis = requestMillis
          for (let count = 1; count <= 20; count++)
            assert.strictEqual(yield* cluster.drive(client.Append({ text })), count)
          assert.lengthOf(dials, 1 + extraDials)
          // The client gives up its question 30 seconds after the stall (`maxProbeMillis`), and closes that
          // connection. The slow calls have taken 20 times 900 ms, which is 18 of those seconds.
          yield* cluster.advance("13 seconds")
          assert.strictEqual(remote.clientNetwork.connections(), 1)
        })
    )

  clientTest(
    "a node that is listed twice is asked about a stalled leader only once",
    threeNodes,
    (cluster, remote) =>
      Effect.gen(function* () {
        const { connect, delays, endpoints, followerAddress, leaderAddress, sent } = yield* setUp(
          cluster,
          remote
        )
        const withFollowerTwice = [leaderAddress, followerAddress, ...endpoints.slice(1)]
        const { Append } = yield* connect({ endpoints: withFollowerTwice })
        delays.handshakeMillis = 10
        delays.requestMillis = 900
        yield* cluster.drive(Append({ text }))
        assert.lengthOf(
          sent.filter((tag) => tag === "AwaitLeader"),
          1
        )
      })
  )
})

describe("spares", () => {
  clientTest(
    "a client that reuses a spare ignores the former leader that its handshake has named",
    threeNodes,
    (cluster, remote) =>
      Effect.gen(function* () {
        const { connect, dials, follower, followerAddress, leader, leaderAddress } = yield* setUp(
          cluster,
          remote
        )
        // The follower's handshake names the leader, so the client goes there, and keeps a spare to the
        // follower.
        const { Append } = yield* connect({ endpoints: [followerAddress] })
        yield* cluster.drive(Append({ text }))

        // The follower becomes the leader. The client must stay with it, although the old handshake says
        // otherwise.
        yield* cluster.drive(cluster.raftNode(leader).transferLeadership({ to: follower }))
        assert.strictEqual(yield* cluster.drive(Append({ text }), { within: 100 }), 2)
        assert.deepStrictEqual(dials, [followerAddress, leaderAddress])
      })
  )

  clientTest(
    "a client dials each node only once while the leadership moves away and back",
    threeNodes,
    (cluster, remote) =>
      Effect.gen(function* () {
        const { connect, dials, follower, followerAddress, leader, leaderAddress } = yield* setUp(
          cluster,
          remote
        )
        const { Append } = yield* connect()
        yield* cluster.drive(Append({ text }))
        yield* cluster.drive(cluster.raftNode(leader).transferLeadership({ to: follower }))
        assert.strictEqual(yield* cluster.drive(Append({ text })), 2)
        yield* cluster.drive(cluster.raftNode(follower).transferLeadership({ to: leader }))
        assert.strictEqual(yield* cluster.drive(Append({ text })), 3)
        assert.deepStrictEqual(dials, [leaderAddress, followerAddress])
      })
  )

  // A node _evicts_ a client by closing its connection on purpose, for example because its login is
  // out of date. The client's spares were opened with the same login.
  clientTest(
    "after an eviction, a client dials again instead of using a spare",
    threeNodes,
    (cluster, remote) =>
      Effect.gen(function* () {
        const { connect, dials, followerAddress, leaderAddress } = yield* setUp(cluster, remote)
        // The client is redirected to the leader, and keeps a spare to the follower.
        const { Count } = yield* connect({ endpoints: [followerAddress] })
        yield* cluster.drive(Count())
        const eviction = { isEvicted: true, isSilent: false }
        remote.clientNetwork.cut(leaderAddress, eviction)
        yield* cluster.drive(Count())
        assert.deepStrictEqual(dials, [followerAddress, leaderAddress, followerAddress, leaderAddress])
      })
  )

  clientTest(
    "a client that is redirected in a circle pauses between rounds, even while it has an unused spare",
    threeNodes,
    (cluster, remote) =>
      Effect.gen(function* () {
        const { connect, delays, endpoints, followerAddress, redirects, sent } = yield* setUp(cluster, remote)
        // Every node redirects to the same follower, even that follower itself. The first handshake takes
        // just over the connect timeout, so it leaves a spare.
        for (const endpoint of endpoints) redirects.set(endpoint, followerAddress)
        delays.handshakeMillis = connectTimeoutMillis + 2
        const { Append } = yield* connect()
        yield* Effect.forkChild(Append({ text }), { startImmediately: true })
        yield* cluster.advance(500)
        delays.handshakeMillis = 0
        yield* cluster.advance(4000)
        // A redirect takes 1 ms, so without pauses there would be thousands of requests. The bound allows
        // for two in each visit: a node that names itself is asked again, because it might forward the
        // command.
        assert.isBelow(sent.length, 150)
      })
  )
})

/**
 * Tests which connections a node's listener for clients ends when it has reached `maxConnections`, or stops.
 * The listener, the clients' transports and the sockets are real, and the node behind the listener is fake.
 *
 * To _evict_ a client is to tell it to leave, with the promise that its unanswered requests have had no
 * effect, so that it may send them again. A connection is _idle_ if it has no unanswered request and no
 * subscription. A full listener makes room for a new connection by evicting the one that has been idle
 * longest.
 */
import * as Net from "node:net"
import { ClusterId } from "@effect-raft/core/Identity"
import * as RemoteChannel from "@effect-raft/core/internal/service/client/RemoteChannel"
import type { ClientRequest, RaftClientService } from "@effect-raft/core/unstable"
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Queue from "effect/Queue"
import * as Scope from "effect/Scope"
import * as TcpClientTransport from "../../src/TcpClientTransport.ts"
import { dialRaw, portOf, quietly } from "../support/Peers.ts"
import { listen, machineName, nodeHandshake } from "../support/SilentNode.ts"
import { makePlainTransport } from "../support/ClientLayers.ts"

const empty = new Uint8Array()

/** The fake node answers this request at once, so the connection becomes idle again. */
const command: ClientRequest = { _tag: "Propose", id: 1, command: empty }
/** The fake node never answers this request, so the connection stays busy. */
const query: ClientRequest = { _tag: "Query", id: 1, consistency: "stale", query: empty }
/** This request keeps the connection busy until the client cancels the subscription. */
const subscribe: ClientRequest = { _tag: "Subscribe", id: 1, creditBytes: 1, request: empty }

/**
 * Starts a listener with the fake node. The queue `receivedByNode` gets each request that reaches the node.
 * The queue `lost` reports each client of `connect` whose connection ends.
 */
const startNode = Effect.fnUntraced(function* ({ maxConnections }: { readonly maxConnections: number }) {
  const receivedByNode = yield* Queue.unbounded<ClientRequest>()
  const service: RaftClientService["Service"] = {
    handshake: () => ({ ...nodeHandshake, clusterId: ClusterId.make("0".repeat(32)) }),
    accept: ({ answer }) => ({
      take: (requests) => {
        for (const request of requests) {
          if (request._tag === "Propose") answer({ _tag: "Done", id: request.id, bytes: empty })
          Queue.offerUnsafe(receivedByNode, request)
        }
      },
      resume: () => undefined,
      end: () => undefined
    })
  }
  const address = yield* listen({ maxConnections }, service)
  const lost = yield* Queue.unbounded<{ name: string; isEvicted: boolean | undefined }>()

  /**
   * Connects a client, sends its first request, and waits until the node has taken that. Returns a function
   * that does the same with a further request.
   */
  const connect = Effect.fnUntraced(function* (name: string, firstRequest: ClientRequest) {
    const transport = yield* makePlainTransport()
    const { send } = yield* transport.connect({
      ...nodeHandshake,
      machineName,
      endpoint: address,
      handler: {
        onAnswers: () => undefined,
        onLost: (_, options) => {
          Queue.offerUnsafe(lost, { name, isEvicted: options?.isEvicted })
        }
      }
    })
    const deliver = (request: ClientRequest) =>
      Effect.suspend(() => {
        send(request)
        return Queue.take(receivedByNode)
      })
    yield* deliver(firstRequest)
    return deliver
  })
  return { address, connect, lost, receivedByNode }
})

/** A TCP proxy in front of the node, which can delay the node's bytes to its first client. */
const makeProxy = Effect.fnUntraced(function* (address: string) {
  const nodeSockets: Array<Net.Socket> = []
  const clientSockets: Array<Net.Socket> = []
  const server = Net.createServer((client) => {
    const node = Net.connect(portOf(address), "127.0.0.1")
    for (const socket of [client, node]) socket.on("error", () => undefined)
    client.pipe(node).pipe(client)
    nodeSockets.push(node)
    clientSockets.push(client)
  })
  yield* Effect.acquireRelease(
    Effect.callback<void>((resume) => {
      server.listen(0, "127.0.0.1", () => resume(Effect.void))
    }),
    () =>
      Effect.sync(() => {
        for (const socket of [...nodeSockets, ...clientSockets]) socket.destroy()
        server.close()
      })
  )
  return {
    address: `127.0.0.1:${(server.address() as Net.AddressInfo).port}`,
    /** Holds back what the node sends on the first connection, until the client has sent something. */
    holdUntilClientSends: () => {
      nodeSockets[0]!.pause()
      clientSockets[0]!.once("data", () => nodeSockets[0]!.resume())
    }
  }
})

describe("a full listener", () => {
  it.live("evicts the least recently used idle connection, and never a busy one", () =>
    Effect.gen(function* () {
      // Fill the listener with two busy connections and two idle ones.
      const { connect, lost } = yield* startNode({ maxConnections: 4 })
      yield* connect("caller", query)
      const sendAsSubscriber = yield* connect("subscriber", subscribe)
      const sendAsOlder = yield* connect("older", command)
      yield* connect("newer", command)

      // The older idle connection is used again, so newcomers displace the newer one first. A newcomer may
      // have to retry, because a connection is idle only once its last answer has been written.
      yield* sendAsOlder(command)
      const connectBusyNewcomer = Effect.eventually(connect("busy", query))
      for (const name of ["newer", "older"]) {
        yield* connectBusyNewcomer
        assert.deepStrictEqual(yield* Queue.take(lost), { name, isEvicted: true })
      }

      // Now all four are busy, so there is no room for another.
      const error = yield* Effect.flip(connect("refused", query))
      assert.strictEqual(error._tag, "ConnectFailed")

      // The subscriber becomes idle when it cancels its subscription.
      yield* sendAsSubscriber({ _tag: "Cancel", id: 1 })
      yield* connectBusyNewcomer
      assert.deepStrictEqual(yield* Queue.take(lost), { name: "subscriber", isEvicted: true })
    }).pipe(quietly)
  )

  // The `TestClock` stands still, so it cannot be the handshake timeout that closes the socket.
  it.effect("closes a socket that has sent no handshake, to make room for a client", () =>
    Effect.gen(function* () {
      const { address, connect } = yield* startNode({ maxConnections: 1 })
      const silent = yield* dialRaw(address, empty)
      yield* connect("client", command)
      yield* silent.closed
    }).pipe(quietly)
  )
})

// Without a session, the node cannot detect a duplicate. So the client may repeat its command only because of
// the promise that comes with the eviction.
it.live(
  "a command that is sent while the eviction is on its way is repeated, and reaches the node once",
  () =>
    Effect.gen(function* () {
      // A real client takes the listener's only connection, through the proxy, and becomes idle.
      const { address, connect, receivedByNode } = yield* startNode({ maxConnections: 1 })
      const proxy = yield* makeProxy(address)
      const client = yield* RemoteChannel.make(machineName, {
        endpoints: [proxy.address],
        clusterName: nodeHandshake.clusterName
      })
      yield* client.sendCommand(empty)
      yield* Queue.take(receivedByNode)

      // Another client causes its eviction, but the proxy holds back that news.
      proxy.holdUntilClientSends()
      yield* connect("other", command)

      // The command goes out on the evicted connection, where it is ignored, and then on a new one.
      yield* client.sendCommand(empty)
      assert.strictEqual(Queue.sizeUnsafe(receivedByNode), 1)
    }).pipe(
      // The client must send no pings, because a ping would make the proxy release the eviction too early.
      Effect.provide(TcpClientTransport.layer({ keepAliveInterval: "1 minute", idleTimeout: "1 hour" })),
      quietly
    )
)

// A stopping listener gives busy clients a grace period. If that ran on Effect's clock, it would never end
// here.
it.effect("a stopping listener closes a busy connection even while a TestClock stands still", () =>
  Effect.gen(function* () {
    const scope = yield* Scope.make()
    const { connect, lost } = yield* Scope.provide(startNode({ maxConnections: 10 }), scope)
    yield* connect("waiting", query)
    yield* Scope.close(scope, Exit.void)
    // This is no eviction, because the listener cannot promise anything about the unanswered request.
    assert.deepStrictEqual(yield* Queue.take(lost), { name: "waiting", isEvicted: false })
  })
)

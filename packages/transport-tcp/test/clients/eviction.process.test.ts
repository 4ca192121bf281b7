/** A listener that has reached `maxConnections` evicts the connection that has been idle longest. */
import * as Net from "node:net"
import { ClusterId } from "@effect-raft/core/Identity"
import * as RemoteChannel from "@effect-raft/core/internal/service/client/RemoteChannel"
import type { ClientRequest, RaftClientService } from "@effect-raft/core/unstable"
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Queue from "effect/Queue"
import * as Scope from "effect/Scope"
import * as TcpClientTransport from "../../src/TcpClientTransport.ts"
import { dialRaw, portOf, quietly } from "../support/Peers.ts"
import { listen, machineName, welcome } from "../support/SilentNode.ts"
import { makePlainTransport } from "../support/ClientLayers.ts"

const empty = new Uint8Array()

/** A node that answers commands, leaves other requests pending, and reports all that it takes. */
const start = Effect.fnUntraced(function* (maxConnections: number) {
  const taken = yield* Queue.unbounded<ClientRequest>()
  const group: RaftClientService["Service"] = {
    handshake: () => ({ ...welcome, clusterId: ClusterId.make("0".repeat(32)) }),
    accept: ({ answer }) => ({
      take: (requests) => {
        for (const request of requests) {
          if (request._tag === "Propose") answer({ _tag: "Done", id: request.id, bytes: empty })
          Queue.offerUnsafe(taken, request)
        }
      },
      resume: () => undefined,
      end: () => undefined
    })
  }
  const address = yield* listen({ maxConnections }, group)
  const lost = yield* Queue.unbounded<readonly [name: string, isEvicted: boolean | undefined]>()
  /** Connects, and waits until the node has taken the request. */
  const connect = Effect.fnUntraced(function* (name: string, request: ClientRequest) {
    const { send } = yield* (yield* makePlainTransport()).connect({
      ...welcome,
      machineName,
      endpoint: address,
      handler: {
        onAnswers: () => undefined,
        onLost: (_, options) => void Queue.offerUnsafe(lost, [name, options?.isEvicted])
      }
    })
    const ask = (request: ClientRequest) => Effect.suspend(() => (send(request), Queue.take(taken)))
    yield* ask(request)
    return ask
  })
  return { address, connect, lost, taken }
})

const command: ClientRequest = { _tag: "Propose", id: 1, command: empty }
const query: ClientRequest = { _tag: "Query", id: 1, consistency: "stale", query: empty }
const subscribe: ClientRequest = { _tag: "Subscribe", id: 1, creditBytes: 1, request: empty }

it.live("the connection that was used longest ago is evicted, but none with a call or a subscription", () =>
  Effect.gen(function* () {
    const { connect, lost } = yield* start(4)
    yield* connect("caller", query)
    const subscriber = yield* connect("subscriber", subscribe)
    const older = yield* connect("older", command)
    yield* connect("newer", command)
    yield* older(command)
    for (const name of ["newer", "older"]) {
      yield* Effect.eventually(connect("busy", query))
      assert.deepStrictEqual(yield* Queue.take(lost), [name, true])
    }
    assert.strictEqual((yield* Effect.flip(connect("refused", query)))._tag, "ConnectFailed")
    yield* subscriber({ _tag: "Cancel", id: 1 })
    yield* Effect.eventually(connect("busy", query))
    assert.deepStrictEqual(yield* Queue.take(lost), ["subscriber", true])
  }).pipe(quietly)
)

it.effect("a socket that never completes its handshake is evicted", () =>
  Effect.gen(function* () {
    const { address, connect } = yield* start(1)
    const silent = yield* dialRaw(address, empty)
    yield* connect("client", command)
    yield* silent.closed
  }).pipe(quietly)
)

/** Passes bytes between clients and the node. */
const makeProxy = Effect.fnUntraced(function* (address: string) {
  const upstream: Array<Net.Socket> = []
  const downstream: Array<Net.Socket> = []
  const server = Net.createServer((client) => {
    const node = Net.connect(portOf(address), "127.0.0.1")
    for (const socket of [client, node]) socket.on("error", () => undefined)
    client.pipe(node).pipe(client)
    upstream.push(node)
    downstream.push(client)
  })
  yield* Effect.acquireRelease(
    Effect.callback<void>((resume) => void server.listen(0, "127.0.0.1", () => resume(Effect.void))),
    () =>
      Effect.sync(() => {
        for (const socket of [...upstream, ...downstream]) socket.destroy()
        server.close()
      })
  )
  return {
    address: `127.0.0.1:${(server.address() as Net.AddressInfo).port}`,
    /** Holds back what the node sends on the first connection, until the client has sent something. */
    crossNext: () => {
      upstream[0]!.pause()
      downstream[0]!.once("data", () => upstream[0]!.resume())
    }
  }
})

it.live("a command without a session that crosses the eviction is sent again, and is taken once", () =>
  Effect.gen(function* () {
    const { address, connect, taken } = yield* start(1)
    const proxy = yield* makeProxy(address)
    const client = yield* RemoteChannel.make(machineName, {
      endpoints: [proxy.address],
      clusterName: welcome.clusterName
    })
    yield* client.sendCommand(empty)
    yield* Queue.take(taken)
    proxy.crossNext()
    yield* connect("other", command)
    yield* client.sendCommand(empty)
    assert.strictEqual(Queue.sizeUnsafe(taken), 1)
  }).pipe(
    Effect.provide(TcpClientTransport.layer({ keepAliveInterval: "1 minute", idleTimeout: "1 hour" })),
    quietly
  )
)

it.effect("a listener closes while a TestClock stands still, although a client is not leaving", () =>
  Effect.gen(function* () {
    const scope = yield* Scope.make()
    const { connect, lost } = yield* Scope.provide(start(10), scope)
    yield* connect("waiting", query)
    yield* Scope.close(scope, Exit.void)
    assert.deepStrictEqual(yield* Queue.take(lost), ["waiting", false])
  })
)

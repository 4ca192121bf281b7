/** Subscriptions over real sockets: killed nodes, clients that do not read, and clients that only receive. */
import * as Net from "node:net"
import * as LocalNode from "@effect-raft/core/internal/service/layers/LocalNode"
import type { AcceptOptions, ClientAnswer, RaftClientService } from "@effect-raft/core/unstable"
import { RaftTransport } from "@effect-raft/core/RaftTransport"
import * as MemoryStorage from "@effect-raft/core/internal/raft/memory/MemoryStorage"
import * as MemoryTransport from "@effect-raft/core/internal/raft/memory/MemoryTransport"
import { ClusterName, defaultGroup } from "@effect-raft/core/internal/raft/model/NodeId"
import * as LongTimeouts from "../../../../tools/vitest/LongTimeouts.ts"
import * as RemoteChannel from "@effect-raft/core/internal/service/client/RemoteChannel"
import * as Feed from "../../../../tests/support/fixtures/Feed.ts"
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import * as Queue from "effect/Queue"
import * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import * as TcpClientTransport from "../../src/TcpClientTransport.ts"
import * as ClientFrame from "../../src/internal/clients/ClientFrame.ts"
import * as ClientHandshake from "../../src/internal/clients/ClientHandshake.ts"
import { FrameWriter } from "../../src/internal/frames/FrameWriter.ts"
import * as Preamble from "../../src/internal/frames/Preamble.ts"
import { clientService, listen, machineName, welcome } from "../support/SilentNode.ts"
import { makePlainTransport } from "../support/ClientLayers.ts"

interface Node {
  readonly nodeId: string
  readonly address: string
  readonly stop: Effect.Effect<void>
}

/** The nodes at which clients have opened subscriptions, in this order. */
type Opened = Array<string>

/** Nodes in this process, which listen for clients on sockets. */
const startCluster = Effect.fnUntraced(function* (size: number, opened: Opened = []) {
  const transport = yield* MemoryTransport.make
  const names = Array.from({ length: size }, (_, at) => `n${at + 1}`)
  const members = Object.fromEntries(names.map((name) => [name, name]))
  return yield* Effect.forEach(names, (nodeId) => startNode(nodeId, members, transport, opened), {
    concurrency: "unbounded"
  })
})

const startNode = Effect.fnUntraced(function* (
  nodeId: string,
  members: Readonly<Record<string, string>>,
  transport: RaftTransport["Service"],
  opened: Opened
) {
  const scope = yield* Scope.fork(yield* Effect.scope)
  const services = yield* Layer.buildWithScope(
    Layer.merge(Layer.succeed(RaftTransport, transport), MemoryStorage.layer),
    scope
  )
  const { clientService } = yield* LocalNode.start([Feed.Feed.internals.machine], {
    nodeId,
    members,
    config: {
      electionTimeoutMillis: LongTimeouts.config.electionTimeout,
      requestTimeoutMillis: LongTimeouts.config.requestTimeout
    }
  }).pipe(Effect.provide(services), Scope.provide(scope))
  const accept: RaftClientService["Service"]["accept"] = (options) => {
    const connection = clientService.accept(options)
    return {
      take: (requests) => {
        for (const { _tag } of requests) if (_tag === "Subscribe") opened.push(nodeId)
        connection.take(requests)
      },
      resume: () => connection.resume(),
      end: () => connection.end()
    }
  }
  const address = yield* Scope.provide(listen({}, { ...clientService, accept }), scope)
  const node: Node = {
    nodeId,
    address,
    stop: Scope.close(scope, Exit.void)
  }
  return node
})

const connect = (nodes: ReadonlyArray<Node>) =>
  RemoteChannel.make(Feed.Feed.internals.machine.name, {
    endpoints: nodes.map(({ address }) => address)
  }).pipe(
    Effect.map((channel) => ({ ...Feed.Feed.internals.makeMethods(channel), channel })),
    Effect.provide(TcpClientTransport.layer())
  )

describe("subscriptions over TCP", () => {
  it.live("200 items arrive once and in order while two of five nodes stop", () =>
    Effect.gen(function* () {
      const opened: Opened = []
      const nodes = yield* startCluster(5, opened)
      const client = yield* connect(nodes)
      const seen: Array<string> = []
      const arrived = yield* Queue.unbounded<string>()
      const reading = yield* client.channel.subscribe({ request: () => Feed.requestFrom(seen.length) }).pipe(
        Stream.runForEach((item) =>
          Effect.sync(() => {
            const text = Feed.textOf(item)
            seen.push(text)
            Queue.offerUnsafe(arrived, text)
          })
        ),
        Effect.forkScoped
      )
      const written: Array<string> = []
      const stopped: Array<string> = []
      for (let at = 0; at < 200; at++) {
        written.push(`${at}`)
        yield* client.Append({ text: `${at}` })
        if (at !== 60 && at !== 130) continue
        yield* Queue.take(arrived)
        const serving = opened.at(-1)!
        stopped.push(serving)
        yield* nodes.find(({ nodeId }) => nodeId === serving)!.stop
      }
      while (seen.length < 200) yield* Queue.take(arrived)
      assert.deepStrictEqual(seen, written)
      assert.notInclude(stopped, opened.at(-1))
      yield* Fiber.interrupt(reading)
    })
  )

  it.live("a client that reads nothing does not make the node take all items", () =>
    Effect.gen(function* () {
      const nodes = yield* startCluster(1)
      const client = yield* connect(nodes)
      const itemBytes = 100_000
      for (let at = 0; at < 50; at++) yield* client.Append({ text: "x".repeat(itemBytes) })
      Feed.counts.takenBytes = 0
      yield* openStreams(nodes[0]!.address, 20)
      const read = client.channel
        .subscribe({ request: () => Feed.requestFrom(0) })
        .pipe(Stream.take(50), Stream.runCount)
      // Connections take turns, so the client that does not read could have received as much.
      for (let turn = 0; turn < 8; turn++) assert.strictEqual(yield* read, 50)
      const readBytes = 8 * 50 * itemBytes
      // The system buffers some megabytes.
      assert.isBelow(Feed.counts.takenBytes - readBytes, readBytes / 2)
    })
  )

  it.effect("a client that only receives items is not disconnected", () =>
    Effect.gen(function* () {
      const clients = yield* Queue.unbounded<AcceptOptions>()
      const endpoint = yield* listen(
        { idleTimeout: 10_000 },
        {
          ...clientService,
          accept: (options) => {
            Queue.offerUnsafe(clients, options)
            return { take: () => undefined, resume: () => undefined, end: () => undefined }
          }
        }
      )
      const received = yield* Queue.unbounded<ClientAnswer | string>()
      yield* (yield* makePlainTransport()).connect({
        endpoint,
        clusterName: welcome.clusterName,
        clusterId: null,
        groupId: defaultGroup,
        machineName,
        handler: {
          onAnswers: (answers) => void Queue.offerAllUnsafe(received, answers),
          onLost: (detail) => void Queue.offerUnsafe(received, detail)
        }
      })
      const { answer } = yield* Queue.take(clients)
      for (let at = 0; at < 100; at++) {
        yield* TestClock.adjust(400)
        answer({ _tag: "Item", id: at, bytes: new Uint8Array(1) })
        const next = yield* Queue.take(received)
        assert.strictEqual(typeof next === "string" ? next : next.id, at)
      }
    })
  )
})

/** A client that opens streams with much credit and then reads nothing. */
const openStreams = (address: string, count: number) =>
  Effect.acquireRelease(
    Effect.sync(() => {
      const socket = Net.connect({ host: "127.0.0.1", port: Number(address.split(":")[1]) })
      const writer = new FrameWriter()
      writer.raw(Preamble.encode(Preamble.clientProtocol))
      const clusterName = ClusterName.make("effect-raft")
      const hello = ClientHandshake.Hello.encode({
        clusterName,
        clusterId: null,
        groupId: defaultGroup,
        machineName: Feed.Feed.internals.machine.name
      })
      const items = Array.from({ length: count }, (_, id) =>
        ClientFrame.requestToItem({
          _tag: "Subscribe",
          id,
          creditBytes: 1_000_000_000,
          request: Feed.requestFrom(0)
        })
      )
      writer.raw(hello)
      ClientFrame.encode(writer, ClientFrame.frameTypes.Requests, items)
      socket.on("error", () => undefined).pause()
      socket.write(writer.take())
      return socket
    }),
    (socket) => Effect.sync(() => socket.destroy())
  )

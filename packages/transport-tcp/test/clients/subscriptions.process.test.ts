/**
 * Tests subscriptions over real sockets: when the serving node stops, when a client does not read, and when a
 * client only receives.
 *
 * The state machine is `Feed`. Its command `Append` adds a text to a list, and its stream delivers these
 * texts as _items_, from a given index on. The Raft nodes are real, but keep their logs and exchange their
 * messages in memory. Only the clients use TCP. The last test has a fake node instead.
 */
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
import { portOf } from "../support/Peers.ts"
import { clientService, listen, machineName, nodeHandshake } from "../support/SilentNode.ts"
import { makePlainTransport } from "../support/ClientLayers.ts"

interface Node {
  readonly nodeId: string
  /** Where the node listens for clients. */
  readonly address: string
  readonly stop: Effect.Effect<void>
}

/** Starts a cluster in this process. `subscribedAt` gets a node's id whenever it receives a subscription. */
const startCluster = Effect.fnUntraced(function* ({ size }: { readonly size: number }) {
  const subscribedAt: Array<string> = []
  const transport = yield* MemoryTransport.make
  const names = Array.from({ length: size }, (_, index) => `n${index + 1}`)
  const members = Object.fromEntries(names.map((name) => [name, name]))
  const nodes = yield* Effect.forEach(
    names,
    (nodeId) => startNode(nodeId, members, transport, subscribedAt),
    {
      concurrency: "unbounded"
    }
  )
  return { nodes, subscribedAt }
})

/** Starts a node and its listener for clients in a scope of their own, which `stop` closes. */
const startNode = Effect.fnUntraced(function* (
  nodeId: string,
  members: Readonly<Record<string, string>>,
  transport: RaftTransport["Service"],
  subscribedAt: Array<string>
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

  // Pass everything on to the real node, but record the subscriptions.
  const accept: RaftClientService["Service"]["accept"] = (options) => {
    const connection = clientService.accept(options)
    return {
      take: (requests) => {
        for (const { _tag } of requests) if (_tag === "Subscribe") subscribedAt.push(nodeId)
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

/** A real client of all these nodes. It has `Feed`'s methods, and the `channel` on which tests subscribe. */
const connect = (nodes: ReadonlyArray<Node>) =>
  RemoteChannel.make(Feed.Feed.internals.machine.name, {
    endpoints: nodes.map(({ address }) => address)
  }).pipe(
    Effect.map((channel) => ({ ...Feed.Feed.internals.makeMethods(channel), channel })),
    Effect.provide(TcpClientTransport.layer())
  )

/**
 * Subscribes to the feed in the fiber `reading`. Each text is added to the list `seen`, and to the queue
 * `arrived`. Whenever the client subscribes again, it asks for the first item that it has not seen.
 */
const followFeed = Effect.fnUntraced(function* ({ channel }: Effect.Success<ReturnType<typeof connect>>) {
  const seen: Array<string> = []
  const arrived = yield* Queue.unbounded<string>()
  const reading = yield* channel.subscribe({ request: () => Feed.requestFrom(seen.length) }).pipe(
    Stream.runForEach((item) =>
      Effect.sync(() => {
        const text = Feed.textOf(item)
        seen.push(text)
        Queue.offerUnsafe(arrived, text)
      })
    ),
    Effect.forkScoped
  )
  return { seen, arrived, reading }
})

/**
 * Connects a raw socket that opens `count` subscriptions to the whole feed, and then reads nothing. Their
 * _credit_, the number of bytes that the client says it will accept, is too large to hold the node back.
 */
const subscribeWithoutReading = (address: string, { count }: { readonly count: number }) =>
  Effect.acquireRelease(
    Effect.sync(() => {
      const socket = Net.connect({ host: "127.0.0.1", port: portOf(address) })
      const writer = new FrameWriter()
      writer.raw(Preamble.encode(Preamble.clientProtocol))
      // The nodes of `startCluster` have the default cluster name.
      const clusterName = ClusterName.make("effect-raft")
      const hello = ClientHandshake.Hello.encode({
        clusterName,
        clusterId: null,
        groupId: defaultGroup,
        machineName: Feed.Feed.internals.machine.name
      })
      const requests = Array.from({ length: count }, (_, id) =>
        ClientFrame.requestToItem({
          _tag: "Subscribe",
          id,
          creditBytes: 1_000_000_000,
          request: Feed.requestFrom(0)
        })
      )
      writer.raw(hello)
      ClientFrame.encode(writer, ClientFrame.frameTypes.Requests, requests)
      socket.on("error", () => undefined).pause()
      socket.write(writer.take())
      return socket
    }),
    (socket) => Effect.sync(() => socket.destroy())
  )

/**
 * Connects a real client transport to a real listener with a fake node. The test sends in that node's place,
 * with `answer`. The queue `received` gets the answers, and the reason as a string if the connection is
 * lost.
 */
const connectToFakeNode = Effect.fnUntraced(function* (listenerOptions: { readonly idleTimeout: number }) {
  const clients = yield* Queue.unbounded<AcceptOptions>()
  const endpoint = yield* listen(listenerOptions, {
    ...clientService,
    accept: (options) => {
      Queue.offerUnsafe(clients, options)
      return { take: () => undefined, resume: () => undefined, end: () => undefined }
    }
  })

  const received = yield* Queue.unbounded<ClientAnswer | string>()
  const transport = yield* makePlainTransport()
  yield* transport.connect({
    endpoint,
    clusterName: nodeHandshake.clusterName,
    clusterId: null,
    groupId: defaultGroup,
    machineName,
    handler: {
      onAnswers: (answers) => {
        Queue.offerAllUnsafe(received, answers)
      },
      onLost: (detail) => {
        Queue.offerUnsafe(received, detail)
      }
    }
  })
  const { answer } = yield* Queue.take(clients)
  return { answer, received }
})

describe("subscriptions over TCP", () => {
  it.live(
    "each item arrives once and in order, although the node that serves the subscription is stopped twice",
    () =>
      Effect.gen(function* () {
        // Five nodes keep a majority when two have stopped.
        const { nodes, subscribedAt } = yield* startCluster({ size: 5 })
        const client = yield* connect(nodes)
        const { arrived, reading, seen } = yield* followFeed(client)

        // Append the items, and twice on the way stop the node at which the client has last subscribed.
        const itemCount = 200
        const stopAfterIndexes = [60, 130]
        const written: Array<string> = []
        const stopped: Array<string> = []
        for (let index = 0; index < itemCount; index++) {
          written.push(`${index}`)
          yield* client.Append({ text: `${index}` })
          if (stopAfterIndexes.includes(index)) {
            // An item shows that the client has subscribed somewhere.
            yield* Queue.take(arrived)
            const servingId = subscribedAt.at(-1)!
            stopped.push(servingId)
            yield* nodes.find(({ nodeId }) => nodeId === servingId)!.stop
          }
        }

        while (seen.length < itemCount) yield* Queue.take(arrived)
        assert.deepStrictEqual(seen, written)
        assert.notInclude(stopped, subscribedAt.at(-1), "the subscription has moved to a running node")
        yield* Fiber.interrupt(reading)
      })
  )

  it.live("the node produces only a fraction of the items for a client that reads nothing", () =>
    Effect.gen(function* () {
      const { nodes } = yield* startCluster({ size: 1 })
      const client = yield* connect(nodes)

      // Fill the feed with 5 MB. `takenBytes` counts what the node takes from it for all subscriptions.
      const itemCount = 50
      const itemBytes = 100_000
      for (let index = 0; index < itemCount; index++) yield* client.Append({ text: "x".repeat(itemBytes) })
      Feed.counts.takenBytes = 0

      // One client asks for the feed 20 times, which is 100 MB, and reads none of it.
      yield* subscribeWithoutReading(nodes[0]!.address, { count: 20 })

      // Meanwhile, a healthy client reads the feed 8 times. Connections take turns, so the node has had the
      // opportunity to produce as much for the other client.
      const readWholeFeed = client.channel
        .subscribe({ request: () => Feed.requestFrom(0) })
        .pipe(Stream.take(itemCount), Stream.runCount)
      const rounds = 8
      for (let round = 0; round < rounds; round++) assert.strictEqual(yield* readWholeFeed, itemCount)

      // The bound is 20 MB, because the operating system buffers some megabytes even if nobody reads.
      const healthyClientBytes = rounds * itemCount * itemBytes
      const unreadBytes = Feed.counts.takenBytes - healthyClientBytes
      assert.isBelow(unreadBytes, healthyClientBytes / 2)
    })
  )

  // The listener closes a connection on which nothing arrives. So a client must send pings even while the
  // items show it that the node is alive.
  it.effect("a client that only receives items stays connected beyond the listener's idle timeout", () =>
    Effect.gen(function* () {
      const { answer, received } = yield* connectToFakeNode({ idleTimeout: 10_000 })

      // Send items for 40 seconds, which is four idle timeouts. They come more often than the client's
      // `keepAliveInterval` of 500 ms, so it never pings for lack of news from the node.
      const itemCount = 100
      const itemIntervalMillis = 400
      for (let id = 0; id < itemCount; id++) {
        yield* TestClock.adjust(itemIntervalMillis)
        answer({ _tag: "Item", id, bytes: new Uint8Array(1) })
        const next = yield* Queue.take(received)
        assert.strictEqual(typeof next === "string" ? next : next.id, id)
      }
    })
  )
})

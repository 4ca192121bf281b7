/**
 * Tests how a node's listener limits the memory that clients can make it hold: in answers that they don't
 * read, and in requests that they don't finish. `ClientMemory.ts` and `ClientWatchdog.ts` have these rules.
 *
 * The listener and the sockets are real. The clients are raw sockets, and the node is fake: it sends answers
 * that nobody has asked for. Like a real node, it first asks the listener whether there is room:
 *
 * - `capacity()`, before the answer to a query, returns "Now", "Later" or the error `Overloaded`. After
 *   "Later", the listener calls the node's `resume` when it has written the client's answers.
 * - `admitReply(size)`, before the reply to a command, returns whether to send that reply or to drop it.
 */
import * as Net from "node:net"
import type { AcceptOptions, Capacity } from "@effect-raft/core/unstable"
import { defaultGroup } from "@effect-raft/core/internal/raft/model/NodeId"
import { assert, describe, it } from "@effect/vitest"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Queue from "effect/Queue"
import * as LogCapture from "../../../../tests/support/LogCapture.ts"
import type * as TcpClientServer from "../../src/TcpClientServer.ts"
import * as ClientFrame from "../../src/internal/clients/ClientFrame.ts"
import * as ClientHandshake from "../../src/internal/clients/ClientHandshake.ts"
import { MaxUnfinishedBytes } from "../../src/internal/clients/ClientServerOptions.ts"
import { frame, frameHeaderBytes } from "../../src/internal/frames/FrameWriter.ts"
import * as Preamble from "../../src/internal/frames/Preamble.ts"
import { captureLog, portOf } from "../support/Peers.ts"
import { clientService, listen, machineName, nodeHandshake } from "../support/SilentNode.ts"

/** A client's whole part of the handshake. */
const hello = Buffer.concat([
  Preamble.encode(Preamble.clientProtocol),
  ClientHandshake.Hello.encode({
    clusterName: nodeHandshake.clusterName,
    clusterId: null,
    groupId: defaultGroup,
    machineName
  })
])

const kibibyte = 1024
const mebibyte = 1024 * kibibyte

/** The size of each answer that `flood` sends. */
const answerBytes = 64 * kibibyte

/** The fake node's view of a client that it floods with answers. */
interface FloodedClient {
  readonly client: AcceptOptions
  /** How many answers the node has sent so far. */
  answerCount: number
  /** What `capacity()` returned last, which is why the node has stopped sending. */
  capacity: Capacity
}

/** Sends answers until the listener has no room for more. */
const flood = (flooded: FloodedClient): void => {
  const { answer, capacity } = flooded.client
  while (true) {
    flooded.capacity = capacity!()
    if (flooded.capacity !== "Now") return
    answer({ _tag: "Done", id: flooded.answerCount, bytes: new Uint8Array(answerBytes) })
    flooded.answerCount += 1
  }
}

/**
 * Starts a node that floods each client when it connects, and again whenever the listener calls `resume`.
 * `nextClient` waits until a new client has been flooded for the first time.
 */
const startFloodingNode = Effect.fnUntraced(function* (options: Partial<TcpClientServer.Options>) {
  const clients = yield* Queue.unbounded<FloodedClient>()
  const address = yield* listen(options, {
    ...clientService,
    accept: (client) => {
      const flooded: FloodedClient = { client, answerCount: 0, capacity: "Now" }
      queueMicrotask(() => {
        flood(flooded)
        Queue.offerUnsafe(clients, flooded)
      })
      return { take: () => undefined, resume: () => flood(flooded), end: () => undefined }
    }
  })
  return { address, nextClient: Queue.take(clients) }
})

/**
 * Starts a node that owes its one client answers of 1 MiB, and sends them as fast as the listener allows.
 * `awaitFirstWrite` waits until an answer has been written, and `awaitEnd` until the connection has ended.
 */
const startOwingNode = Effect.fnUntraced(function* ({ owedAnswers }: { readonly owedAnswers: number }) {
  const ended = yield* Deferred.make<void>()
  const hasWritten = yield* Deferred.make<void>()
  const bytes = new Uint8Array(mebibyte)
  let answerCount = 0
  const accept: typeof clientService.accept = ({ answer, capacity }) => {
    const sendAnswers = () => {
      while (answerCount < owedAnswers && capacity!() === "Now") {
        answer({ _tag: "Done", id: answerCount, bytes })
        answerCount += 1
      }
      // One answer fills `maxUnsentBytes`, so a second shows that the first has been written.
      if (answerCount > 1) Deferred.doneUnsafe(hasWritten, Effect.void)
    }
    queueMicrotask(sendAnswers)
    const end = () => {
      Deferred.doneUnsafe(ended, Effect.void)
    }
    return { take: () => undefined, resume: sendAnswers, end }
  }
  const address = yield* listen({}, { ...clientService, accept })
  return {
    address,
    answerCount: () => answerCount,
    awaitFirstWrite: Deferred.await(hasWritten),
    awaitEnd: Deferred.await(ended)
  }
})

/**
 * Starts a node that sends nothing by itself. The queue `accepted` gets the node's handle of each new client,
 * and `drained` gets that handle whenever the listener calls `resume` for the client.
 */
const startPassiveNode = Effect.fnUntraced(function* (options: Partial<TcpClientServer.Options>) {
  const accepted = yield* Queue.unbounded<AcceptOptions>()
  const drained = yield* Queue.unbounded<AcceptOptions>()
  const accept: typeof clientService.accept = (client) => {
    Queue.offerUnsafe(accepted, client)
    const resume = () => {
      Queue.offerUnsafe(drained, client)
    }
    return { take: () => undefined, resume, end: () => undefined }
  }
  const address = yield* listen(options, { ...clientService, accept })
  return { address, accepted, drained }
})

/** Sends a client this reply again and again until the listener declines it, and returns how many it sent. */
const replyWhileAdmitted = ({ admitReply, answer }: AcceptOptions, reply: Uint8Array): number => {
  let count = 0
  // The bound only ends the loop if the listener never says no.
  while (count < 100 && admitReply!(reply.byteLength)) {
    answer({ _tag: "Done", id: count, bytes: reply })
    count += 1
  }
  return count
}

/** Connects a client that sends its hello, and reads nothing until the test resumes the returned socket. */
const connectPaused = (address: string) =>
  Effect.acquireRelease(
    Effect.sync(() => {
      const socket = Net.connect({ host: "127.0.0.1", port: portOf(address) })
      socket.on("error", () => undefined).pause()
      socket.write(hello)
      return socket
    }),
    (socket) => Effect.sync(() => socket.destroy())
  )

/** Lets a paused socket read, and waits until that many bytes have arrived. */
const readAtLeast = (socket: Net.Socket, wantedBytes: number) =>
  Effect.callback<void>((resume) => {
    let readBytes = 0
    socket.on("data", (chunk) => {
      readBytes += chunk.length
      if (readBytes >= wantedBytes) resume(Effect.void)
    })
    socket.resume()
  })

/** Waits until the listener has closed a paused socket. The socket must read to notice that. */
const readUntilClosed = (socket: Net.Socket) =>
  Effect.callback<void>((resume) => {
    socket.resume().once("close", () => resume(Effect.void))
  })

/** Runs `body` with a queue that gets each line that is logged, in the form "Warn: the text". */
const withLog = <A, E, R>(body: (lines: Queue.Queue<string>) => Effect.Effect<A, E, R>) =>
  Effect.flatMap(captureLog, ({ layer, lines }) => Effect.provide(body(lines), layer))

describe("a client that does not read", () => {
  it.live("is sent only a few MiB of answers, and is disconnected although it sends pings", () =>
    withLog((lines) =>
      Effect.gen(function* () {
        const { address, nextClient } = yield* startFloodingNode({ idleTimeout: 100 })
        const socket = yield* connectPaused(address)
        const flooded = yield* nextClient
        yield* Effect.sync(() => socket.write(ClientFrame.ping)).pipe(
          Effect.delay(10),
          Effect.forever,
          Effect.forkScoped
        )

        // The listener logs why it has closed the connection.
        assert.match(yield* Queue.take(lines), /read none of its answers for \d+ ms/)
        assert.strictEqual(flooded.capacity, "Later")
        // The listener holds 1 MiB (`maxUnsentBytes`). The rest is room for the operating system's buffers.
        assert.isBelow(flooded.answerCount * answerBytes, 24 * mebibyte)
      })
    )
  )

  it.live("is disconnected long before the idle timeout if `maxTotalUnsentBytes` is used up", () =>
    withLog((lines) =>
      Effect.gen(function* () {
        // The listener checks its clients four times per `handshakeTimeout`, so every 100 ms. This client
        // gets two such periods, instead of the default idle timeout of 15 seconds.
        const { address } = yield* startFloodingNode({
          maxTotalUnsentBytes: answerBytes,
          handshakeTimeout: 400
        })
        yield* connectPaused(address)
        assert.match(yield* Queue.take(lines), /read none of its answers for 200 ms/)
      })
    )
  )

  it.live("is sent further answers once it starts to read", () =>
    Effect.gen(function* () {
      const { address, nextClient } = yield* startFloodingNode({ maxUnsentBytes: 10 * answerBytes })
      const socket = yield* connectPaused(address)
      const flooded = yield* nextClient
      assert.strictEqual(flooded.capacity, "Later")

      // Read 20 answers more than the node has sent so far.
      const answersBeforeReading = flooded.answerCount
      const wantedBytes = (answersBeforeReading + 20) * answerBytes
      yield* readAtLeast(socket, wantedBytes)
      assert.isAbove(flooded.answerCount, answersBeforeReading)
    })
  )

  it.live("makes the listener report `Overloaded` when its answers use up `maxTotalUnsentBytes`", () =>
    Effect.gen(function* () {
      const maxTotalUnsentBytes = 4 * answerBytes
      const { address, nextClient } = yield* startFloodingNode({ maxTotalUnsentBytes })
      yield* connectPaused(address)
      const { capacity } = yield* nextClient
      assert(typeof capacity === "object")
      assert.strictEqual(
        capacity.message,
        `Overloaded: maxTotalUnsentBytes (${maxTotalUnsentBytes}) has been reached; try again later`
      )
    })
  )
})

describe("a client that resets its connection", () => {
  it.live("stops the node from producing the answers that it still owes", () =>
    Effect.gen(function* () {
      // The node owes the client 2,000 answers of 1 MiB, and sends them as fast as the listener allows.
      const node = yield* startOwingNode({ owedAnswers: 2000 })

      // The client reads at first, and then dies.
      const socket = yield* connectPaused(node.address)
      socket.resume()
      yield* node.awaitFirstWrite
      socket.resetAndDestroy()
      yield* node.awaitEnd
      assert.isBelow(node.answerCount(), 100, "no more than the operating system's buffers hold")
    }).pipe(Effect.provide(LogCapture.make().layer))
  )
})

describe("unread replies to commands", () => {
  it.live(
    "may take an eighth of `maxTotalUnsentBytes` per client; once it is used up, only small ones pass",
    () =>
      Effect.gen(function* () {
        // There is room for 16 large replies in all, and so for 2 per client.
        const largeReply = new Uint8Array(128 * kibibyte)
        const { accepted, address, drained } = yield* startPassiveNode({
          maxTotalUnsentBytes: 16 * largeReply.byteLength
        })
        const clientCount = 10
        const sockets = yield* Effect.replicateEffect(connectPaused(address), clientCount)
        const [modestClient, ...greedyClients] = yield* Effect.replicateEffect(
          Queue.take(accepted),
          clientCount
        )

        // Each of nine clients gets as many large replies as the listener admits. This code never yields, so
        // nothing is written meanwhile. The first eight clients use up the limit, and leave nothing for the
        // last.
        const admittedCounts = greedyClients.map((client) => replyWhileAdmitted(client, largeReply))
        assert.deepStrictEqual(admittedCounts, [2, 2, 2, 2, 2, 2, 2, 2, 0])

        // A node asks with the size 0 before it encodes a reply. After one dropped reply, even that is
        // declined.
        assert.isFalse(greedyClients.at(-1)!.admitReply!(0), "its further replies are not encoded")
        // A client that has lost no reply still gets a small one.
        assert.isTrue(modestClient!.admitReply!(100))

        // Once a client's replies have been written, it is admitted a large one again.
        for (const socket of sockets) socket.resume()
        const drainedClient = yield* Queue.take(drained)
        assert.isTrue(drainedClient.admitReply!(largeReply.byteLength))
      })
  )
})

describe("clients that send incomplete requests", () => {
  it.live("the connection with the largest incomplete request is closed when the limit is reached", () =>
    withLog((lines) =>
      Effect.gen(function* () {
        // The listener raises a limit this low to the size of the largest request, which is about 1 MiB.
        const address = yield* Effect.provideService(listen({}), MaxUnfinishedBytes, 320 * kibibyte)

        // Two clients each announce a frame of 1 MiB, and send a part of it. Only together do they exceed the
        // limit.
        const wholeFrame = frame(ClientFrame.frameTypes.Requests, new Uint8Array(mebibyte))
        const header = wholeFrame.subarray(0, frameHeaderBytes)
        const smaller = yield* connectPaused(address)
        const larger = yield* connectPaused(address)
        smaller.write(header)
        smaller.write(new Uint8Array(384 * kibibyte))
        larger.write(header)
        larger.write(new Uint8Array(768 * kibibyte))

        yield* readUntilClosed(larger)
        assert.match(yield* Queue.take(lines), /clients need the memory that it holds/)
      })
    )
  )
})

/** Clients that send requests but do not read: how much the node buffers for them, and for how long. */
import * as Net from "node:net"
import type { AcceptOptions, Capacity } from "@effect-raft/core/unstable"
import { defaultGroup } from "@effect-raft/core/internal/raft/model/NodeId"
import { assert, describe, it } from "@effect/vitest"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Logger from "effect/Logger"
import * as Queue from "effect/Queue"
import type * as TcpClientServer from "../../src/TcpClientServer.ts"
import * as ClientFrame from "../../src/internal/clients/ClientFrame.ts"
import * as ClientHandshake from "../../src/internal/clients/ClientHandshake.ts"
import { MaxUnfinishedBytes } from "../../src/internal/clients/ClientServerOptions.ts"
import { frame, frameHeaderBytes } from "../../src/internal/frames/FrameWriter.ts"
import * as Preamble from "../../src/internal/frames/Preamble.ts"
import { clientService, listen, machineName, welcome } from "../support/SilentNode.ts"

const hello = Buffer.concat([
  Preamble.encode(Preamble.clientProtocol),
  ClientHandshake.Hello.encode({
    clusterName: welcome.clusterName,
    clusterId: null,
    groupId: defaultGroup,
    machineName
  })
])

const answerBytes = 64 * 1024

/** A client's connection to a node that sends answers without requests, for as long as the node may. */
interface Flooded {
  readonly visitor: AcceptOptions
  answers: number
  capacity: Capacity
}

const flood = (flooded: Flooded): void => {
  const { answer, capacity } = flooded.visitor
  for (;;) {
    flooded.capacity = capacity!()
    if (flooded.capacity !== "Now") return
    answer({ _tag: "Done", id: flooded.answers, bytes: new Uint8Array(answerBytes) })
    flooded.answers += 1
  }
}

/** Serves clients that receive more than they read, and queues their connections. */
const serve = Effect.fnUntraced(function* (options: Partial<TcpClientServer.Options>) {
  const connections = yield* Queue.unbounded<Flooded>()
  const address = yield* listen(options, {
    ...clientService,
    accept: (visitor) => {
      const flooded: Flooded = { visitor, answers: 0, capacity: "Now" }
      queueMicrotask(() => {
        flood(flooded)
        Queue.offerUnsafe(connections, flooded)
      })
      return { take: () => undefined, resume: () => flood(flooded), end: () => undefined }
    }
  })
  return { port: Number(address.slice(address.lastIndexOf(":") + 1)), connection: Queue.take(connections) }
})

/** A client that completes the handshake and then reads nothing. */
const connect = (port: number) =>
  Effect.acquireRelease(
    Effect.sync(() => {
      const socket = Net.connect({ host: "127.0.0.1", port })
      socket.on("error", () => undefined).pause()
      socket.write(hello)
      return socket
    }),
    (socket) => Effect.sync(() => socket.destroy())
  )

describe("a client that does not read", () => {
  it.live("is disconnected although it sends pings, after a few MB of answers at most", () =>
    Effect.gen(function* () {
      const lines = yield* Queue.unbounded<string>()
      const logger = Logger.make(({ message }) => void Queue.offerUnsafe(lines, String(message)))
      const line = yield* Effect.gen(function* () {
        const { port, connection } = yield* serve({ idleTimeout: 100 })
        const socket = yield* connect(port)
        const flooded = yield* connection
        yield* Effect.sync(() => socket.write(ClientFrame.ping)).pipe(
          Effect.delay(10),
          Effect.forever,
          Effect.forkScoped
        )
        const line = yield* Queue.take(lines)
        assert.strictEqual(flooded.capacity, "Later")
        return line
      }).pipe(Effect.provide(Logger.layer([logger])))
      assert.match(line, /read none of its answers for \d+ ms/)
    })
  )

  it.live("is disconnected sooner when all clients together exceed the memory limit", () =>
    Effect.gen(function* () {
      const lines = yield* Queue.unbounded<string>()
      const logger = Logger.make(({ message }) => void Queue.offerUnsafe(lines, String(message)))
      const line = yield* Effect.gen(function* () {
        // A check every 100 ms.
        const { port } = yield* serve({ maxTotalUnsentBytes: answerBytes, handshakeTimeout: 400 })
        yield* connect(port)
        return yield* Queue.take(lines)
      }).pipe(Effect.provide(Logger.layer([logger])))
      assert.match(line, /read none of its answers for 200 ms/)
    })
  )

  it.live("receives answers again when it reads", () =>
    Effect.gen(function* () {
      const { port, connection } = yield* serve({ maxUnsentBytes: 10 * answerBytes })
      const socket = yield* connect(port)
      const flooded = yield* connection
      assert.strictEqual(flooded.capacity, "Later")
      const before = flooded.answers
      let bytes = 0
      // More than it received before it read.
      const enough = (before + 20) * answerBytes
      yield* Effect.callback<void>((resume) => {
        socket.on("data", (chunk) => {
          bytes += chunk.length
          if (bytes >= enough) resume(Effect.void)
        })
        socket.resume()
      })
      assert.isAbove(flooded.answers, before)
    })
  )

  it.live("and dies gets no further answers made for it", () =>
    Effect.gen(function* () {
      const ended = yield* Deferred.make<void>()
      const waiting = yield* Deferred.make<void>()
      const bytes = new Uint8Array(16 * answerBytes)
      const asked = 2000
      let answered = 0
      const address = yield* listen(
        {},
        {
          ...clientService,
          accept: ({ answer, capacity }) => {
            const resume = () => {
              while (answered < asked && capacity!() === "Now")
                answer({ _tag: "Done", id: answered++, bytes })
              // More than the first answer: the node has begun to write.
              if (answered > 1) Deferred.doneUnsafe(waiting, Effect.void)
            }
            queueMicrotask(resume)
            return { take: () => undefined, resume, end: () => void Deferred.doneUnsafe(ended, Effect.void) }
          }
        }
      )
      const socket = yield* connect(Number(address.slice(address.lastIndexOf(":") + 1)))
      socket.resume()
      yield* Deferred.await(waiting)
      socket.resetAndDestroy()
      yield* Deferred.await(ended)
      assert.isBelow(answered, 100, "no more than the system's buffers hold")
    }).pipe(Effect.provide(Logger.layer([])))
  )

  it.live("is refused when the unsent answers of all clients exceed the limit", () =>
    Effect.gen(function* () {
      const { port, connection } = yield* serve({ maxTotalUnsentBytes: 4 * answerBytes })
      yield* connect(port)
      const { capacity } = yield* connection
      assert(typeof capacity === "object")
      assert.strictEqual(
        capacity.message,
        `Overloaded: maxTotalUnsentBytes (${4 * answerBytes}) has been reached; try again later`
      )
    })
  )
})

describe("unread replies to commands", () => {
  it.live("take an eighth of the limit for one client and the limit for all, and small ones still pass", () =>
    Effect.gen(function* () {
      const accepted = yield* Queue.unbounded<AcceptOptions>()
      const drained = yield* Queue.unbounded<AcceptOptions>()
      const bytes = new Uint8Array(2 * answerBytes)
      const address = yield* listen(
        { maxTotalUnsentBytes: 16 * bytes.byteLength },
        {
          ...clientService,
          accept: (client) => {
            Queue.offerUnsafe(accepted, client)
            const resume = () => void Queue.offerUnsafe(drained, client)
            return { take: () => undefined, resume, end: () => undefined }
          }
        }
      )
      const port = Number(address.slice(address.lastIndexOf(":") + 1))
      const sockets = yield* Effect.replicateEffect(connect(port), 10)
      const [modest, ...greedy] = yield* Effect.replicateEffect(Queue.take(accepted), 10)
      const admitted = greedy.map(({ admitReply, answer }) => {
        let id = 0
        while (id < 100 && admitReply!(bytes.byteLength)) answer({ _tag: "Done", id: id++, bytes })
        return id
      })
      assert.deepStrictEqual(admitted, [2, 2, 2, 2, 2, 2, 2, 2, 0])
      assert.isFalse(greedy[8]!.admitReply!(0), "its further replies are not encoded")
      assert.isTrue(modest!.admitReply!(100))

      for (const socket of sockets) socket.resume()
      assert.isTrue((yield* Queue.take(drained)).admitReply!(bytes.byteLength))
    })
  )
})

describe("clients that send incomplete requests", () => {
  it.live("the connection with the largest incomplete request is closed when the limit is reached", () =>
    Effect.gen(function* () {
      const lines = yield* Queue.unbounded<string>()
      const logger = Logger.make(({ message }) => void Queue.offerUnsafe(lines, String(message)))
      yield* Effect.gen(function* () {
        // A limit below the size of one request is raised to that size: 1 MiB here.
        const address = yield* Effect.provideService(listen({}), MaxUnfinishedBytes, 5 * answerBytes)
        const port = Number(address.slice(address.lastIndexOf(":") + 1))
        const begun = frame(ClientFrame.frameTypes.Requests, new Uint8Array(16 * answerBytes)).subarray(
          0,
          frameHeaderBytes
        )
        const [less, most] = [yield* connect(port), yield* connect(port)]
        less.write(begun)
        less.write(new Uint8Array(6 * answerBytes))
        most.write(begun)
        most.write(new Uint8Array(12 * answerBytes))
        yield* Effect.callback<void>((resume) => void most.resume().once("close", () => resume(Effect.void)))
        assert.match(yield* Queue.take(lines), /clients need the memory that it holds/)
      }).pipe(Effect.provide(Logger.layer([logger])))
    })
  )
})

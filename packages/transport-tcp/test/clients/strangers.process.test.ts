/**
 * Processes at a node's port for clients that are not clients, processes that answer a client but are not
 * nodes, and the resources that remain afterwards. Where the other end must misbehave, it is a raw socket.
 */
import * as Net from "node:net"
import { ClusterName, defaultGroup } from "@effect-raft/core/internal/raft/model/NodeId"
import type * as TcpClientTransport from "@effect-raft/transport-tcp/TcpClientTransport"
import { frameTypes } from "../../src/internal/clients/ClientFrame.ts"
import * as ClientHandshake from "../../src/internal/clients/ClientHandshake.ts"
import { frame, FrameWriter } from "../../src/internal/frames/FrameWriter.ts"
import * as Preamble from "../../src/internal/frames/Preamble.ts"
import * as SchemaFrame from "../../src/internal/frames/SchemaFrame.ts"
import { assert, describe, it } from "@effect/vitest"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Logger from "effect/Logger"
import * as Queue from "effect/Queue"
import * as Schema from "effect/Schema"
import { dialRaw } from "../support/Peers.ts"
import { clientService, listen as serve, machineName, welcome } from "../support/SilentNode.ts"
import { makePlainTransport } from "../support/ClientLayers.ts"

const portOf = (address: string): number => Number(address.slice(address.lastIndexOf(":") + 1))

/** Sends raw bytes and waits until the other end has closed. Returns what arrived. */
const send = (address: string, bytes: Uint8Array | string): Effect.Effect<Buffer> =>
  Effect.callback((resume) => {
    const chunks: Array<Buffer> = []
    const socket = Net.connect({ host: "127.0.0.1", port: portOf(address) })
    socket.on("error", () => socket.destroy())
    socket.on("data", (chunk: Buffer) => chunks.push(chunk))
    socket.on("close", () => resume(Effect.succeed(Buffer.concat(chunks))))
    socket.write(bytes)
    return Effect.sync(() => socket.destroy())
  })

const written = (encode: (writer: FrameWriter) => void): Uint8Array => {
  const writer = new FrameWriter()
  encode(writer)
  return writer.take()
}

const preamble = Preamble.encode(Preamble.clientProtocol)

const wanted = {
  clusterName: ClusterName.make("test"),
  clusterId: null,
  groupId: defaultGroup,
  machineName
}

const hello = Buffer.concat([preamble, ClientHandshake.Hello.encode(wanted)])

/** The fields of a later version, which has added one. */
const laterFields = {
  clusterName: Schema.String,
  groupId: Schema.String,
  clusterId: Schema.NullOr(Schema.String),
  added: Schema.String
}

const LaterHello = SchemaFrame.make(
  frameTypes,
  "Hello",
  Schema.Struct({ ...laterFields, machineName: Schema.String })
)

const LaterWelcome = SchemaFrame.make(
  frameTypes,
  "Welcome",
  Schema.Struct({
    ...laterFields,
    machineNames: Schema.Array(Schema.String),
    nodeId: Schema.String,
    leaderAt: Schema.NullOr(Schema.String),
    maxClientRequests: Schema.Natural,
    maxCommandBytes: Schema.Natural,
    maxAnswerBytes: Schema.Natural
  })
)

/** Runs an effect and queues its log lines. */
const logging = <A, E, R>(body: (lines: Queue.Queue<string>) => Effect.Effect<A, E, R>) =>
  Effect.gen(function* () {
    const lines = yield* Queue.unbounded<string>()
    const logger = Logger.make(({ logLevel, message }) => {
      Queue.offerUnsafe(lines, `${logLevel}: ${String(message)}`)
    })
    return yield* body(lines).pipe(Effect.provide(Logger.layer([logger])))
  })

const logged = (lines: Queue.Queue<string>, pattern: RegExp) =>
  Effect.repeat(Queue.take(lines), { until: (line) => pattern.test(line) })

const strangers: ReadonlyArray<readonly [name: string, bytes: Uint8Array | string, line: RegExp]> = [
  [
    "a browser",
    "GET / HTTP/1.1\r\nHost: x\r\n\r\n",
    /Closed.*"GET \/ HTTP\/1\.1.*not belong to the client protocol/
  ],
  [
    "a peer",
    Uint8Array.of(0x45, 0x52, 0x41, 0x46, 0x54, 0, 1, 0),
    /Closed.*one port for other nodes and one for clients/
  ],
  [
    "a client that sends requests before the handshake",
    Buffer.concat([Preamble.encode(Preamble.clientProtocol), written((writer) => writer.begin(99, 0))]),
    /Closed.*a frame of type 99 during the handshake/
  ],
  [
    "a client whose hello is not one",
    Buffer.concat([preamble, frame(frameTypes.Hello, Buffer.alloc(64, 0xff))]),
    /Closed.*it sent an invalid Hello: /
  ],
  [
    "a client that announces a frame beyond the limit",
    Buffer.concat([hello, written((writer) => writer.begin(101, 200_000_000))]),
    /Closed.*a frame of 200000000 bytes; at most 1049600 are accepted/
  ],
  [
    "a client that sends damaged requests",
    Buffer.concat([
      hello,
      written((writer) => (writer.begin(101, 8), writer.raw(new Uint8Array(Float64Array.of(1).buffer))))
    ]),
    /Closed.*bad checksum/
  ],
  [
    "a client that sends frames of an unknown type",
    Buffer.concat([hello, written((writer) => writer.begin(200, 0))]),
    /Closed.*a frame of unknown type 200/
  ],
  [
    "a client of another version",
    Preamble.encode({ ...Preamble.clientProtocol, version: 7 }),
    /this node uses version 1 of the client protocol, the other end uses version 7/
  ]
]

describe("unknown processes at the port", () => {
  for (const [name, bytes, line] of strangers) {
    it.live(`${name} is disconnected, with one line in the log`, () =>
      logging((lines) =>
        Effect.gen(function* () {
          const address = yield* serve()
          yield* send(address, bytes)
          assert.match(yield* logged(lines, line), /^Warn/)
        })
      )
    )
  }

  it.live("a client of another version receives an error with both versions", () =>
    logging(() =>
      Effect.gen(function* () {
        const answer = yield* send(
          yield* serve(),
          Preamble.encode({ ...Preamble.clientProtocol, version: 7 })
        )
        assert.match(
          answer.toString("latin1"),
          /version 1 of the client protocol, the other end uses version 7; run the same release on both/
        )
      })
    )
  )

  it.live("a client with a new field in its hello is accepted", () =>
    Effect.gen(function* () {
      const address = yield* serve({ idleTimeout: 20 })
      const answer = yield* send(
        address,
        Buffer.concat([preamble, LaterHello.encode({ ...wanted, added: "new" })])
      )
      assert.strictEqual(answer[preamble.byteLength + 4], frameTypes.Welcome)
    })
  )

  it.live("a defect while a request is handled is logged as an error, and closes the connection", () =>
    logging((lines) =>
      Effect.gen(function* () {
        const take = () => assert.fail("a bug")
        const address = yield* serve(
          {},
          { ...clientService, accept: (options) => ({ ...clientService.accept(options), take }) }
        )
        const { lost, send } = yield* connect(address)
        send({ _tag: "OpenSession", id: 1 })
        assert.strictEqual(yield* lost, "closed: the other end closed the connection")
        assert.strictEqual(yield* Queue.take(lines), "Error: A connection failed because of a bug")
      })
    )
  )

  it.live("a caller that sends nothing is disconnected after the handshake timeout", () =>
    logging((lines) =>
      Effect.gen(function* () {
        yield* send(yield* serve({ handshakeTimeout: 40 }), "")
        yield* logged(lines, /did not complete the handshake in 40 ms/)
      })
    )
  )

  it.live("a client that stops sending is disconnected", () =>
    logging((lines) =>
      Effect.gen(function* () {
        yield* send(yield* serve({ idleTimeout: 40 }), hello)
        yield* logged(lines, /nothing was received for/)
      })
    )
  )

  it.live("an address in use is named in the error", () =>
    Effect.gen(function* () {
      const address = yield* serve()
      const error = yield* Effect.flip(serve({ listen: address }))
      assert.include(error.message, address)
      assert.match(error.message, /in use/)
    })
  )
})

// --- other processes that answer ------------------------------------------------------------------------

const listenRaw = (onSocket: (socket: Net.Socket) => void) =>
  Effect.acquireRelease(
    Effect.callback<{
      readonly address: string
      readonly server: Net.Server
      readonly sockets: Set<Net.Socket>
    }>((resume) => {
      const sockets = new Set<Net.Socket>()
      const server = Net.createServer((socket) => {
        sockets.add(socket)
        socket.on("error", () => socket.destroy())
        onSocket(socket)
      })
      server.listen(0, "127.0.0.1", () => {
        const address = server.address()
        const port = typeof address === "object" && address !== null ? address.port : 0
        resume(Effect.succeed({ address: `127.0.0.1:${port}`, server, sockets }))
      })
    }),
    ({ server, sockets }) =>
      Effect.callback<void>((resume) => {
        for (const socket of sockets) socket.destroy()
        server.close(() => resume(Effect.void))
      })
  )

const connect = (address: string, options: Omit<TcpClientTransport.Options, "tls"> = {}) =>
  Effect.gen(function* () {
    const lost = yield* Queue.unbounded<string>()
    const connection = yield* (yield* Effect.orDie(makePlainTransport(options))).connect({
      endpoint: address,
      clusterName: welcome.clusterName,
      clusterId: null,
      groupId: welcome.groupId,
      machineName,
      handler: {
        onAnswers: () => undefined,
        onLost: (detail, how) =>
          void Queue.offerUnsafe(lost, `${how?.isSilent === true ? "silent" : "closed"}: ${detail}`)
      }
    })
    return { ...connection, lost: Queue.take(lost) }
  })

const welcomed = Buffer.concat([
  preamble,
  ClientHandshake.Welcome.encode({ ...welcome, maxAnswerBytes: 1024 })
])

describe("a client that reaches", () => {
  it.live("another process reports that it is not a node", () =>
    Effect.gen(function* () {
      const { address } = yield* listenRaw((socket) => socket.end("HTTP/1.1 400 Bad Request\r\n\r\n"))
      const error = yield* Effect.flip(connect(address))
      assert.match(error.message, /this is an HTTP port; use the node's port for the client protocol/)
    })
  )

  it.live("a node of a later version is connected if it answers in this one, and ignores new fields", () =>
    Effect.gen(function* () {
      const { clientProtocol } = Preamble
      const later = Preamble.encode({ ...clientProtocol, version: clientProtocol.version + 1 })
      const { address } = yield* listenRaw((socket) =>
        socket.write(
          Buffer.concat([later, LaterWelcome.encode({ ...welcome, maxAnswerBytes: 1024, added: "new" })])
        )
      )
      const { handshake } = yield* connect(address)
      assert.deepInclude(handshake, welcome)
    })
  )

  it.live("a node that closes the connection reports that", () =>
    Effect.gen(function* () {
      const { address } = yield* listenRaw((socket) => socket.destroy())
      const error = yield* Effect.flip(connect(address))
      assert.isFalse(error.isRefusal)
    })
  )

  it.live("a suspended node detects it, although the connection is open", () =>
    Effect.gen(function* () {
      const { address } = yield* listenRaw((socket) => socket.write(welcomed))
      const { lost } = yield* connect(address, { keepAliveInterval: 10, idleTimeout: 40 })
      assert.match(yield* lost, /^silent: nothing was received/)
    })
  )

  it.live("an idle node keeps the connection", () =>
    Effect.gen(function* () {
      const { lost } = yield* connect(yield* serve(), { keepAliveInterval: 10, idleTimeout: 200 })
      const outcome = yield* Effect.timeoutOption(lost, 400)
      assert.strictEqual(outcome._tag, "None")
    })
  )

  it.live("a node that sends invalid answers closes the connection", () =>
    Effect.gen(function* () {
      const { address } = yield* listenRaw((socket) =>
        socket.write(Buffer.concat([welcomed, Buffer.alloc(64, 0x7f)]))
      )
      const { lost } = yield* connect(address)
      assert.match(yield* lost, /^closed: it sent a frame of/)
    })
  )
})

it.live("a client that resets its connection after the handshake is not logged", () =>
  logging((lines) =>
    Effect.gen(function* () {
      const [accepted, ended] = [yield* Deferred.make<void>(), yield* Deferred.make<void>()]
      const accept: typeof clientService.accept = (...args) => {
        Deferred.doneUnsafe(accepted, Effect.void)
        return { ...clientService.accept(...args), end: () => void Deferred.doneUnsafe(ended, Effect.void) }
      }
      const address = yield* serve({}, { ...clientService, accept })
      const socket = Net.connect({ host: "127.0.0.1", port: portOf(address) })
      socket.write(hello)
      yield* Deferred.await(accepted)
      socket.resetAndDestroy()
      yield* Deferred.await(ended)
      // The line of a later stranger shows that no other is still to come.
      yield* send(address, "GET / HTTP/1.1\r\n\r\n")
      assert.match(yield* logged(lines, /Closed/), /GET/)
    })
  )
)

it.live("hellos that arrive together are answered over several ticks of the event loop", () =>
  Effect.gen(function* () {
    let answered = 0
    const handshake = () => {
      answered++
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 3)
      return welcome
    }
    const address = yield* serve({}, { ...clientService, handshake })
    const callers = yield* Effect.replicateEffect(dialRaw(address, preamble), 20)
    // This caller is refused, so the others were accepted before.
    yield* send(address, "GET / HTTP/1.1\r\n\r\n")
    answered = 0
    for (const { socket } of callers) socket.write(ClientHandshake.Hello.encode(wanted))
    for (let before = 0; before < callers.length; before = answered) {
      yield* Effect.yieldNow
      assert.isBelow(answered - before, callers.length / 2)
    }
  })
)

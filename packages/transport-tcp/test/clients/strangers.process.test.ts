/**
 * Tests each end of the client protocol against another end that misbehaves: a node's listener that is
 * reached by a browser, a peer or a broken client, and a client that reaches something other than a healthy
 * node. The end under test is real, and the one that misbehaves is a raw socket. The node behind a listener
 * is fake.
 *
 * In a correct handshake, each end first sends a _preamble_, which names the protocol and its version. Then
 * the client sends the frame `Hello`, and the node answers with `Welcome`.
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
import * as Queue from "effect/Queue"
import * as Schema from "effect/Schema"
import { captureLog, dialRaw, awaitLogLine, portOf, serveRaw } from "../support/Peers.ts"
import { clientService, listen, machineName, nodeHandshake } from "../support/SilentNode.ts"
import { makePlainTransport } from "../support/ClientLayers.ts"

// --- bytes of the protocol ------------------------------------------------------------------------------

const preamble = Preamble.encode(Preamble.clientProtocol)
const preambleOfVersion7 = Preamble.encode({ ...Preamble.clientProtocol, version: 7 })

/** What a client must ask for to be accepted by the fake node. */
const helloFields = {
  clusterName: ClusterName.make("test"),
  clusterId: null,
  groupId: defaultGroup,
  machineName
}

/** The client's whole part of a correct handshake. */
const helloHandshake = Buffer.concat([preamble, ClientHandshake.Hello.encode(helloFields)])

/** The node's whole part of a correct handshake. */
const welcomeHandshake = Buffer.concat([
  preamble,
  ClientHandshake.Welcome.encode({ ...nodeHandshake, maxAnswerBytes: 1024 })
])

/** The header of a frame that announces a body of `bodyBytes`, without that body. */
const frameHeader = ({
  bodyBytes,
  type
}: {
  readonly type: number
  readonly bodyBytes: number
}): Uint8Array => {
  const writer = new FrameWriter()
  writer.begin(type, bodyBytes)
  return writer.take()
}

/**
 * `LaterHello` and `LaterWelcome` are the frames of an imagined later release, with the new field `added`.
 */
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

// --- helpers --------------------------------------------------------------------------------------------

/**
 * Sends bytes from a raw socket, and waits until the listener has closed it. Returns all that it received.
 */
const sendAndAwaitClose = (address: string, bytes: Uint8Array | string): Effect.Effect<Buffer> =>
  dialRaw(address, Buffer.from(bytes)).pipe(
    Effect.flatMap(({ closed }) => closed),
    Effect.scoped
  )

/**
 * Connects a real client. `lost` waits until the connection ends, and returns the reason. That begins with
 * "silent: " if the client gave up because nothing arrived, and otherwise with "closed: ".
 */
const connect = (address: string, options: Omit<TcpClientTransport.Options, "tls"> = {}) =>
  Effect.gen(function* () {
    const lost = yield* Queue.unbounded<string>()
    const transport = yield* Effect.orDie(makePlainTransport(options))
    const connection = yield* transport.connect({
      endpoint: address,
      clusterName: nodeHandshake.clusterName,
      clusterId: null,
      groupId: nodeHandshake.groupId,
      machineName,
      handler: {
        onAnswers: () => undefined,
        onLost: (detail, how) => {
          Queue.offerUnsafe(lost, `${how?.isSilent === true ? "silent" : "closed"}: ${detail}`)
        }
      }
    })
    return { ...connection, lost: Queue.take(lost) }
  })

/** Runs `body` with a queue that gets each line that is logged, in the form "Warn: the text". */
const withLog = <A, E, R>(body: (lines: Queue.Queue<string>) => Effect.Effect<A, E, R>) =>
  Effect.flatMap(captureLog, ({ layer, lines }) => Effect.provide(body(lines), layer))

/** Blocks the thread for this much real time, by waiting for a change that never comes. */
const blockThread = (millis: number) => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, millis)

/** Starts a listener. `accepted` completes when its node gets a client, and `ended` when it loses one. */
const listenAndWatch = Effect.gen(function* () {
  const accepted = yield* Deferred.make<void>()
  const ended = yield* Deferred.make<void>()
  const accept: typeof clientService.accept = (options) => {
    Deferred.doneUnsafe(accepted, Effect.void)
    return {
      ...clientService.accept(options),
      end: () => {
        Deferred.doneUnsafe(ended, Effect.void)
      }
    }
  }
  const address = yield* listen({}, { ...clientService, accept })
  return { address, accepted, ended }
})

// --- the listener ---------------------------------------------------------------------------------------

/** Something that connects to the listener, what it sends, and the warning that the listener must log. */
interface Misbehavior {
  readonly who: string
  readonly sends: Uint8Array | string
  readonly warning: RegExp
}

const misbehaviors: ReadonlyArray<Misbehavior> = [
  {
    who: "a browser",
    sends: "GET / HTTP/1.1\r\nHost: x\r\n\r\n",
    warning: /Closed.*"GET \/ HTTP\/1\.1.*not belong to the client protocol/
  },
  {
    who: "a peer",
    // This begins with the preamble of the protocol between nodes.
    sends: "ERAFT\x00\x01\x00",
    warning: /Closed.*one port for other nodes and one for clients/
  },
  {
    who: "a client that sends a ping before its hello",
    sends: Buffer.concat([preamble, frameHeader({ type: frameTypes.Ping, bodyBytes: 0 })]),
    // 99 is the type of `Ping`.
    warning: /Closed.*a frame of type 99 during the handshake/
  },
  {
    who: "a client that sends requests before its hello",
    sends: Buffer.concat([preamble, frameHeader({ type: frameTypes.Requests, bodyBytes: 0 })]),
    // 101 is the type of `Requests`.
    warning: /Closed.*a frame of type 101 during the handshake/
  },
  {
    who: "a client whose hello cannot be decoded",
    sends: Buffer.concat([preamble, frame(frameTypes.Hello, Buffer.alloc(64, 0xff))]),
    warning: /Closed.*it sent an invalid Hello: /
  },
  {
    who: "a client that announces an oversized frame",
    sends: Buffer.concat([
      helloHandshake,
      frameHeader({ type: frameTypes.Requests, bodyBytes: 200_000_000 })
    ]),
    // The limit is the node's `maxCommandBytes` of 1 MiB, plus 1 KiB for headers.
    warning: /Closed.*a frame of 200000000 bytes; at most 1049600 are accepted/
  },
  {
    who: "a client that sends damaged requests",
    // The first four bytes of the body should be the checksum of the rest.
    sends: Buffer.concat([
      helloHandshake,
      frame(frameTypes.Requests, Uint8Array.of(0, 0, 0, 0, 0, 0, 0xf0, 0x3f))
    ]),
    warning: /Closed.*bad checksum/
  },
  {
    who: "a client that sends a frame of an unknown type",
    sends: Buffer.concat([helloHandshake, frameHeader({ type: 200, bodyBytes: 0 })]),
    warning: /Closed.*a frame of unknown type 200/
  },
  {
    who: "a client of another protocol version",
    sends: preambleOfVersion7,
    warning: /this node uses version 1 of the client protocol, the other end uses version 7/
  }
]

describe("a node's listener for clients", () => {
  for (const { sends, warning, who } of misbehaviors) {
    it.live(`disconnects ${who}, and logs one warning`, () =>
      withLog((lines) =>
        Effect.gen(function* () {
          yield* Effect.gen(function* () {
            const address = yield* listen()
            yield* sendAndAwaitClose(address, sends)
            const line = yield* Queue.take(lines)
            assert.match(line, warning)
            assert.match(line, /^Warn/)
          }).pipe(Effect.scoped)
          // The listener has closed, so no further line is still to come.
          assert.deepStrictEqual(yield* Queue.clear(lines), [])
        })
      )
    )
  }

  it.live("sends a client of another protocol version an error that names both versions", () =>
    withLog(() =>
      Effect.gen(function* () {
        const address = yield* listen()
        const answer = yield* sendAndAwaitClose(address, preambleOfVersion7)
        assert.match(
          answer.toString("latin1"),
          /version 1 of the client protocol, the other end uses version 7; run the same release on both/
        )
      })
    )
  )

  it.live("welcomes a client whose hello has an unknown field", () =>
    Effect.gen(function* () {
      // The short timeout makes the listener close the connection soon after its answer.
      const address = yield* listen({ idleTimeout: 20 })
      const laterHello = LaterHello.encode({ ...helloFields, added: "new" })
      const answer = yield* sendAndAwaitClose(address, Buffer.concat([preamble, laterHello]))
      // The type of the first frame follows the preamble and the four bytes of the frame's length.
      assert.strictEqual(answer[preamble.byteLength + 4], frameTypes.Welcome)
    })
  )

  it.live("logs an error and closes the connection if the node throws while it takes a request", () =>
    withLog((lines) =>
      Effect.gen(function* () {
        const take = () => assert.fail("a bug")
        const address = yield* listen(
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

  it.live("closes a connection on which nothing is sent, after the handshake timeout", () =>
    withLog((lines) =>
      Effect.gen(function* () {
        const address = yield* listen({ handshakeTimeout: 40 })
        yield* sendAndAwaitClose(address, "")
        // `awaitLogLine` waits for a line that matches, so the test times out without one.
        yield* awaitLogLine(lines, /did not complete the handshake in 40 ms/)
      })
    )
  )

  it.live("disconnects a client that sends nothing after its handshake", () =>
    withLog((lines) =>
      Effect.gen(function* () {
        const address = yield* listen({ idleTimeout: 40 })
        yield* sendAndAwaitClose(address, helloHandshake)
        yield* awaitLogLine(lines, /nothing was received for/)
      })
    )
  )

  it.live("fails to start if its address is in use, with an error that names the address", () =>
    Effect.gen(function* () {
      const address = yield* listen()
      const error = yield* Effect.flip(listen({ listen: address }))
      assert.include(error.message, address)
      assert.match(error.message, /in use/)
    })
  )

  it.live("logs no warning when a client resets its connection after the handshake", () =>
    withLog((lines) =>
      Effect.gen(function* () {
        const { accepted, address, ended } = yield* listenAndWatch

        const socket = Net.connect({ host: "127.0.0.1", port: portOf(address) })
        socket.write(helloHandshake)
        yield* Deferred.await(accepted)
        socket.resetAndDestroy()
        yield* Deferred.await(ended)

        // Provoke a warning about a browser. If that is the first warning, the reset has caused none.
        yield* sendAndAwaitClose(address, "GET / HTTP/1.1\r\n\r\n")
        assert.match(yield* awaitLogLine(lines, /Closed/), /GET/)
      })
    )
  )

  // After a failover, all clients connect at once, and their handshakes must not delay the node's heartbeats.
  it.live("answers hellos that arrive together over several ticks of the event loop", () =>
    Effect.gen(function* () {
      // Each handshake blocks the thread for 3 ms. The listener should yield after about 5 ms of such work.
      let handshakeCount = 0
      const handshake = () => {
        handshakeCount += 1
        blockThread(3)
        return nodeHandshake
      }
      const address = yield* listen({}, { ...clientService, handshake })

      // Twenty clients connect, but send no hello yet. Once the listener has rejected a later connection, it
      // must have accepted all of theirs.
      const clients = yield* Effect.replicateEffect(dialRaw(address, preamble), 20)
      yield* sendAndAwaitClose(address, "GET / HTTP/1.1\r\n\r\n")
      // Don't count the call of `handshake` that the listener made when it started.
      handshakeCount = 0

      // All send their hellos at once, and no single tick may answer half of them.
      for (const { socket } of clients) socket.write(ClientHandshake.Hello.encode(helloFields))
      while (handshakeCount < clients.length) {
        const countBefore = handshakeCount
        yield* Effect.yieldNow
        assert.isBelow(handshakeCount - countBefore, clients.length / 2)
      }
    })
  )
})

// --- the client -----------------------------------------------------------------------------------------

describe("a client", () => {
  it.live("that reaches an HTTP server fails with advice to use the node's port for clients", () =>
    Effect.gen(function* () {
      const address = yield* serveRaw(({ socket }) => socket.end("HTTP/1.1 400 Bad Request\r\n\r\n"))
      const error = yield* Effect.flip(connect(address))
      assert.match(error.message, /this is an HTTP port; use the node's port for the client protocol/)
    })
  )

  it.live(
    "connects to a node of a later version that welcomes it, although the welcome has a new field",
    () =>
      Effect.gen(function* () {
        const { clientProtocol } = Preamble
        const laterPreamble = Preamble.encode({ ...clientProtocol, version: clientProtocol.version + 1 })
        const laterWelcome = LaterWelcome.encode({ ...nodeHandshake, maxAnswerBytes: 1024, added: "new" })
        const address = yield* serveRaw(({ socket }) =>
          socket.write(Buffer.concat([laterPreamble, laterWelcome]))
        )
        const { handshake } = yield* connect(address)
        assert.deepInclude(handshake, nodeHandshake)
      })
  )

  it.live("whose connection is closed during the handshake fails with an error that allows a retry", () =>
    Effect.gen(function* () {
      const address = yield* serveRaw(({ socket }) => socket.destroy())
      const error = yield* Effect.flip(connect(address))
      // A refusal would mean that trying again cannot help.
      assert.isFalse(error.isRefusal)
    })
  )

  it.live("gives up on a node that falls silent, although the connection is still open", () =>
    Effect.gen(function* () {
      // Like a suspended process, this node answers no pings.
      const address = yield* serveRaw(({ socket }) => socket.write(welcomeHandshake))
      const { lost } = yield* connect(address, { keepAliveInterval: 10, idleTimeout: 40 })
      assert.match(yield* lost, /^silent: nothing was received/)
    })
  )

  it.live("keeps an unused connection beyond its idle timeout if the node answers pings", () =>
    Effect.gen(function* () {
      const address = yield* listen()
      const idleTimeout = 200
      const { lost } = yield* connect(address, { keepAliveInterval: 10, idleTimeout })
      const outcome = yield* Effect.timeoutOption(lost, 2 * idleTimeout)
      assert.strictEqual(outcome._tag, "None")
    })
  )

  it.live("closes the connection if the node sends garbage after its welcome", () =>
    Effect.gen(function* () {
      // Read as a frame's header, these bytes announce a body of about 2 GB.
      const garbage = Buffer.alloc(64, 0x7f)
      const address = yield* serveRaw(({ socket }) =>
        socket.write(Buffer.concat([welcomeHandshake, garbage]))
      )
      const { lost } = yield* connect(address)
      assert.match(yield* lost, /^closed: it sent a frame of/)
    })
  )
})

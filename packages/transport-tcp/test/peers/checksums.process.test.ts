/**
 * Two nodes without TLS agree on checksums in their handshake, and then detect bytes that are damaged on the
 * way. The nodes use real sockets, with a proxy between them that does the damage. The _dialer_ is the node
 * that opens the connection, and the _listener_ is the one that accepts it.
 *
 * `net/connection.test.ts` checks that a flip of any single bit of a frame is detected.
 */
import * as Net from "node:net"
import { Term } from "@effect-raft/core/internal/raft/model/Term"
import * as TcpTransport from "@effect-raft/transport-tcp/TcpTransport"
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Queue from "effect/Queue"
import * as Peers from "../support/Peers.ts"

const { a, b } = Peers

/** A message whose text appears unchanged in its frame, where the proxy can find it. */
const note = (text: string) => ({ _tag: "Note", term: Term.make(1), text }) as const

/** The proxy turns the first text into the second, which differs in one bit. */
const textToDamage = "pays 100"
const damagedText = "pays 900"

/** Forwards the bytes of one direction. Latin-1 maps each byte to one character, so no other byte changes. */
const forwardWithDamage = (from: Net.Socket, to: Net.Socket): void => {
  from.on("close", () => to.destroy())
  from.on("data", (bytes) => to.write(bytes.toString("latin1").replace(textToDamage, damagedText), "latin1"))
}

/** Starts a proxy for the address `target` that damages both directions, and returns its address. */
const faultyProxy = (target: string) =>
  Peers.serveRaw(({ socket: toDialer }) => {
    const toListener = Net.connect({ host: "127.0.0.1", port: Peers.portOf(target) })
    toListener.on("error", () => toDialer.destroy())
    forwardWithDamage(toDialer, toListener)
    forwardWithDamage(toListener, toDialer)
  })

it.live.each(["dialer", "listener"])(
  "a damaged message from the %s is discarded with a warning, and the nodes reconnect",
  (role) =>
    Effect.flatMap(Peers.captureLog, ({ layer, lines }) =>
      Effect.gen(function* () {
        // Connect the two nodes through the proxy, and see that an undamaged message arrives.
        const transport = yield* TcpTransport.make(Peers.anyPort)
        const listener = { id: b, ...(yield* Peers.openNode(transport, b, {})) }
        const peers = { b: yield* faultyProxy(transport.address) }
        const dialer = {
          id: a,
          ...(yield* Peers.openNode(yield* TcpTransport.make(Peers.anyPort), a, peers))
        }
        dialer.send(b, note("first"))
        yield* Queue.take(listener.received)

        // The receiver of a damaged message closes the connection, and does not deliver the message.
        const [from, to] = role === "dialer" ? [dialer, listener] : [listener, dialer]
        from.send(to.id, note(textToDamage))
        yield* Peers.awaitLogLine(
          lines,
          new RegExp(`^Warn: Closed the connection with ${from.id}\\b.*a bad checksum`)
        )
        assert.isEmpty(yield* Queue.clear(to.received))

        // The dialer reconnects. A message can be dropped until then, so it is sent repeatedly.
        yield* Queue.take(dialer.lost)
        const sendAfterDelay = Effect.delay(
          Effect.sync(() => dialer.send(b, note("last"))),
          20
        )
        yield* Effect.forkChild(Effect.forever(sendAfterDelay))
        assert.deepStrictEqual(yield* Queue.take(listener.received), note("last"))
      }).pipe(Effect.provide(layer))
    )
)

it.live.each(["dialer", "listener"])("a damaged handshake from the %s is refused with a warning", (role) =>
  Effect.flatMap(Peers.captureLog, ({ layer, lines }) =>
    Effect.gen(function* () {
      // A node sends its attributes in the handshake. Only those of the node in `role` get damaged.
      const optionsOf = (nodeRole: string) => ({
        attributes: { text: nodeRole === role ? textToDamage : "" }
      })
      const transport = yield* TcpTransport.make(Peers.anyPort)
      const listener = yield* Peers.openNode(transport, b, {}, optionsOf("listener"))
      const peers = { b: yield* faultyProxy(transport.address) }
      const dialer = yield* Peers.openNode(
        yield* TcpTransport.make(Peers.anyPort),
        a,
        peers,
        optionsOf("dialer")
      )
      yield* Peers.awaitLogLine(lines, /^Warn: .*a bad checksum/)
      const acceptedAttributes = role === "dialer" ? listener.attributesOf(a) : dialer.attributesOf(b)
      assert.isEmpty(acceptedAttributes)
    }).pipe(Effect.provide(layer))
  )
)

/** Two nodes agree on checksums in their handshake. `net/connection.test.ts` flips each bit of a frame. */
import * as Net from "node:net"
import { Term } from "@effect-raft/core/internal/raft/model/Term"
import * as TcpTransport from "@effect-raft/transport-tcp/TcpTransport"
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Queue from "effect/Queue"
import * as Preamble from "../../src/internal/frames/Preamble.ts"
import * as Peers from "../support/Peers.ts"

const { a, b } = Peers
const note = (text: string) => ({ _tag: "Note", term: Term.make(1), text }) as const

/** A proxy that flips one bit of a certain text. */
const faultyProxy = (target: string) =>
  Peers.serveRaw(({ socket: near }) => {
    const far = Net.connect({ host: "127.0.0.1", port: Peers.portOf(target) }).on("error", () =>
      near.destroy()
    )
    for (const [from, to] of [
      [near, far],
      [far, near]
    ] as const)
      from
        .on("close", () => to.destroy())
        .on("data", (bytes) => to.write(bytes.toString("latin1").replace("pays 100", "pays 900"), "latin1"))
  })

it.live.each(["dialer", "listener"])("a damaged message of the %s is discarded with a warning", (role) =>
  Effect.flatMap(Peers.captureLog, ({ layer, lines }) =>
    Effect.gen(function* () {
      const port = yield* TcpTransport.make(Peers.anyPort)
      const listener = { id: b, ...(yield* Peers.openNode(port, b, {})) }
      const peers = { b: yield* faultyProxy(port.address) }
      const dialer = { id: a, ...(yield* Peers.openNode(yield* TcpTransport.make(Peers.anyPort), a, peers)) }
      dialer.send(b, note("first"))
      yield* Queue.take(listener.received)

      const [from, to] = role === "dialer" ? [dialer, listener] : [listener, dialer]
      from.send(to.id, note("pays 100"))
      yield* Peers.logged(
        lines,
        new RegExp(`^Warn: Closed the connection with ${from.id}\\b.*a bad checksum`)
      )
      assert.isEmpty(yield* Queue.clear(to.received))

      yield* Queue.take(dialer.lost)
      const again = Effect.delay(
        Effect.sync(() => dialer.send(b, note("last"))),
        20
      )
      yield* Effect.forkChild(Effect.forever(again))
      assert.deepStrictEqual(yield* Queue.take(listener.received), note("last"))
    }).pipe(Effect.provide(layer))
  )
)

it.live.each(["dialer", "listener"])("a damaged handshake of the %s is refused with a warning", (role) =>
  Effect.flatMap(Peers.captureLog, ({ layer, lines }) =>
    Effect.gen(function* () {
      const about = (own: string) => ({ attributes: { text: own === role ? "pays 100" : "" } })
      const port = yield* TcpTransport.make(Peers.anyPort)
      const listener = yield* Peers.openNode(port, b, {}, about("listener"))
      const peers = { b: yield* faultyProxy(port.address) }
      const dialer = yield* Peers.openNode(yield* TcpTransport.make(Peers.anyPort), a, peers, about("dialer"))
      yield* Peers.logged(lines, /^Warn: .*a bad checksum/)
      assert.isEmpty(role === "dialer" ? listener.attributesOf(a) : dialer.attributesOf(b))
    }).pipe(Effect.provide(layer))
  )
)

it.live("an older node is understood without checksums, whichever end dials", () =>
  Effect.gen(function* () {
    const older = yield* Peers.serveRaw(({ socket }) =>
      socket.write(
        Buffer.concat([
          Preamble.encode(Preamble.peerProtocol),
          Peers.accept({}),
          Peers.frameOf(note("listens"))
        ])
      )
    )
    const port = yield* TcpTransport.make(Peers.anyPort)
    const { received } = yield* Peers.openNode(port, a, { b: older })
    assert.deepStrictEqual(yield* Queue.take(received), note("listens"))
    yield* Peers.dialRaw(port.address, Buffer.concat([Peers.hello(), Peers.frameOf(note("dials"))]))
    assert.deepStrictEqual(yield* Queue.take(received), note("dials"))
  })
)

/**
 * Tests the cost of `HandshakePacer`, which spreads TLS handshakes over several ticks of the event loop. Once
 * a few handshakes have ended in a tick, it _stops_ reading the sockets of the others, and resumes them
 * later. If it resumed all of them each time, the number of stops would grow with the square of the number of
 * sockets.
 *
 * The pacer is real. The sockets and their handshakes are fake.
 */
import type * as Net from "node:net"
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Latch from "effect/Latch"
import * as HandshakePacer from "../../src/internal/tls/HandshakePacer.ts"

/** A socket with only what the pacer uses: the `_handle` through which it stops and resumes reading. */
const makeFakeSocket = () => {
  const socket = {
    isReading: true,
    stops: 0,
    /** The test opens this to end the socket's handshake. */
    handshakeEnded: Latch.makeUnsafe(),
    _handle: {
      readStart: () => {
        socket.isReading = true
      },
      readStop: () => {
        socket.isReading = false
        socket.stops += 1
      }
    }
  }
  return socket
}

it.effect(
  "when 400 stalled handshakes can all end at once, a socket is stopped only a few times on average",
  () =>
    Effect.gen(function* () {
      const pace = yield* HandshakePacer.make
      const sockets = Array.from({ length: 400 }, makeFakeSocket)

      // All handshakes begin, and stall.
      let begun = 0
      const handshake = Effect.fnUntraced(function* (ended: Latch.Latch) {
        begun += 1
        yield* ended.await
      })
      const fibers = yield* Effect.forEach(sockets, (socket) =>
        Effect.forkChild(pace(socket as unknown as Net.Socket, handshake(socket.handshakeEnded)))
      )
      yield* Effect.repeat(Effect.yieldNow, { until: () => begun === sockets.length })

      // Now all clients have sent their last bytes. In each tick, the handshakes end whose sockets are being
      // read.
      while (sockets.some(({ handshakeEnded }) => !Latch.isOpen(handshakeEnded))) {
        for (const socket of sockets) if (socket.isReading) socket.handshakeEnded.openUnsafe()
        yield* Effect.yieldNow
      }
      yield* Fiber.joinAll(fibers)

      // The lower bound shows that the pacer has stepped in at all. The upper one rules out a quadratic cost.
      const stops = sockets.reduce((sum, socket) => sum + socket.stops, 0)
      assert.isAbove(stops, sockets.length / 2)
      assert.isBelow(stops, sockets.length * 8)
      assert.isTrue(
        sockets.every(({ isReading }) => isReading),
        "no socket stays stopped"
      )
    })
)

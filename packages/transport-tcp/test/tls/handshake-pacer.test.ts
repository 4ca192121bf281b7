import type * as Net from "node:net"
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Latch from "effect/Latch"
import * as HandshakePacer from "../../src/internal/tls/HandshakePacer.ts"

it.effect("when many stalled handshakes end together, each socket is stopped only a few times", () =>
  Effect.gen(function* () {
    const pace = yield* HandshakePacer.make
    let [begun, stops] = [0, 0]
    const sockets = Array.from({ length: 400 }, () => {
      const socket = {
        isRead: true,
        ended: Latch.makeUnsafe(),
        _handle: {
          readStart: () => void (socket.isRead = true),
          readStop: () => {
            socket.isRead = false
            stops += 1
          }
        }
      }
      return socket
    })
    const handshakes = yield* Effect.forEach(sockets, (socket) =>
      Effect.forkChild(
        pace(
          socket as unknown as Net.Socket,
          Effect.andThen(
            Effect.sync(() => (begun += 1)),
            socket.ended.await
          )
        )
      )
    )
    yield* Effect.repeat(Effect.yieldNow, { until: () => begun === sockets.length })
    while (sockets.some(({ ended }) => !Latch.isOpen(ended))) {
      for (const socket of sockets) if (socket.isRead) socket.ended.openUnsafe()
      yield* Effect.yieldNow
    }
    yield* Fiber.joinAll(handshakes)
    assert.isAbove(stops, sockets.length / 2)
    assert.isBelow(stops, sockets.length * 8)
    assert.isTrue(sockets.every(({ isRead }) => isRead))
  })
)

/**
 * Limits the memory that clients can use: for requests in transfer, and for responses that they do not read.
 *
 * At the limit, the connection that uses the most is closed. That also ends the calls that it has queued, and unlike an error it
 * cannot be taken for "no effect". Watches wait long before that, because their events are safe in the history.
 */
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import type { Socket } from "node:net"

/** The memory of one call. */
export interface Account {
  /** A negative number releases memory. */
  readonly add: (bytes: number) => void
  /** Releases all of it. */
  readonly close: () => void
  /** False while memory is scarce. */
  readonly hasRoom: () => boolean
  /** Others may have taken the room when it returns. */
  readonly awaitRoom: Effect.Effect<void>
}

/** For a connection that has ended. */
export const noAccount: Account = {
  add: () => undefined,
  close: () => undefined,
  hasRoom: () => true,
  awaitRoom: Effect.void
}

/** What a call takes besides its messages. */
const callBytes = 2048
/** How long watches wait for other clients to read. */
const patienceMillis = 5000

/** Returns a function that takes a new connection, and returns how its calls open their accounts. */
export const make = (maxBytes: number, say: (message: string) => void) => {
  const connections = new Map<Socket, { bytes: number }>()
  // Events count twice while they are encoded, and that must not reach the limit.
  const scarceBytes = maxBytes / 3
  const hasRoom = Latch.makeUnsafe(true)
  let heldBytes = 0

  const hold = (bytes: number): void => {
    heldBytes += bytes
    if (heldBytes > scarceBytes) hasRoom.closeUnsafe()
    else hasRoom.openUnsafe()
  }
  const forget = (socket: Socket): void => {
    const bytes = connections.get(socket)?.bytes ?? 0
    connections.delete(socket)
    hold(-bytes)
  }
  const shrinkTo = (bytes: number): void => {
    if (heldBytes <= bytes) return
    for (const [socket] of Array.from(connections).toSorted(
      ([, one], [, other]) => other.bytes - one.bytes
    )) {
      say(
        `Closed an etcd connection from ${socket.remoteAddress}: its unfinished requests and unread responses take too much of the ${maxBytes} bytes for all clients`
      )
      forget(socket)
      socket.destroy()
      if (heldBytes <= bytes) return
    }
  }
  const awaitRoom = Effect.suspend(() =>
    hasRoom.isOpen()
      ? Effect.void
      : hasRoom.await.pipe(
          Effect.timeoutOrElse({
            duration: patienceMillis,
            orElse: () => Effect.sync(() => shrinkTo(scarceBytes))
          })
        )
  )

  return (socket: Socket): (() => Account) => {
    const connection = { bytes: 0 }
    connections.set(socket, connection)
    socket.once("close", () => forget(socket))
    return () => {
      let [held, isOpen] = [0, true]
      const add = (bytes: number): void => {
        if (!isOpen || !connections.has(socket)) return
        held += bytes
        connection.bytes += bytes
        hold(bytes)
        shrinkTo(maxBytes)
      }
      const close = (): void => {
        add(-held)
        isOpen = false
      }
      add(callBytes)
      return { add, close, hasRoom: () => hasRoom.isOpen(), awaitRoom }
    }
  }
}

/**
 * The WebSocket class of a `WebServer`, which `SlicedEvents` extends. It bounds the memory for what a client
 * does not read, and tells `Connections` how much of a client's input is not a complete message yet.
 */
import * as NodeWS from "@effect/platform-node/NodeWS"
import type { Socket } from "node:net"
import * as Fragments from "./Fragments.ts"

/** A WebSocket is closed if it has more unsent bytes than this when the server begins another message. */
const maxUnsentBytes = 16 * 1024 * 1024

/**
 * For the TCP connection of each WebSocket, its `bytesRead` when it opened or last delivered a complete
 * message. Whatever it has read since then belongs to a message that is not delivered yet. Other connections
 * have no entry.
 */
const deliveredBytes = new WeakMap<Socket, number>()

export const hasWebSocket = (socket: Socket): boolean => deliveredBytes.has(socket)

/** How many of a connection's `bytesRead` are delivered. Without a WebSocket, all of them count as that. */
export const deliveredBytesOf = (socket: Socket): number => deliveredBytes.get(socket) ?? socket.bytesRead

/**
 * A WebSocket that limits its unsent bytes, and keeps `deliveredBytes` up to date. Effect hands a message to
 * `ws` first, and only then waits for the buffer to empty. So without a limit, a client that asks and never
 * reads could fill the memory.
 */
export class BoundedWebSocket extends NodeWS.WebSocket {
  /**
   * The TCP connection, which is a private field of `ws`. We need it because `ws` has no public way to tell
   * how much of an incomplete message it holds.
   */
  declare protected readonly _socket: Socket
  /** Whether the frame that was sent last is a fragment, so that more of its message follows. */
  private isWithinMessage = false

  override emit(event: string | symbol, ...args: Array<unknown>) {
    // When a connection breaks, `ws` delivers all frames that it has not read yet at once, without time
    // slices. Drop them, because they can't be answered anyway.
    if (event === "message" && this.readyState !== this.OPEN) return false
    if (event === "open" || event === "message") deliveredBytes.set(this._socket, this._socket.bytesRead)
    return super.emit(event, ...args)
  }

  override send(data: string, ...options: Array<unknown>) {
    // Check the limit only between messages. All fragments of a message are sent at once, so the client has
    // had no chance to read the earlier ones.
    if (!this.isWithinMessage && this.bufferedAmount > maxUnsentBytes) this.terminate()
    this.isWithinMessage = Fragments.isContinued(data)
    super.send(data, ...(options as []))
  }

  override pong(...args: Parameters<NodeWS.WebSocket["pong"]>) {
    // `ws` answers each ping by itself, so the pongs for a client that never reads would pile up. RFC 6455
    // allows skipping pongs while earlier ones are unsent.
    if (this.bufferedAmount === 0) super.pong(...args)
  }
}

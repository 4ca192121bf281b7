/**
 * Counts the memory that the connections of one listener hold, such as requests that are still arriving and
 * responses that the client has not read yet. Each connection reports its bytes through its `Share`.
 *
 * The budget enforces nothing by itself. When memory is short, each protocol decides whether to wait, to
 * reject a request before it runs, or to call `reclaim`, which closes the connections that hold the most.
 *
 * Closing a connection also ends the requests that it has queued. It is safer than answering with an error,
 * which the client could take to mean that its request had no effect. A client that loses its connection
 * knows that the outcome of its writes is unknown.
 */
import * as NodeOs from "node:os"

/**
 * One connection's share of the budget.
 *
 * @since 0.1.0
 * @category models
 */
export interface Share {
  /** False once the connection has ended, or was closed to reclaim its memory. */
  readonly isOpen: boolean
  /**
   * Counts more bytes, or releases them if the number is negative. Does nothing for a connection that has
   * ended.
   */
  readonly add: (bytes: number) => void
  /** Releases all bytes, because the connection has ended. */
  readonly end: () => void
}

/** The budget's own view of a share. */
interface Holder extends Share {
  isOpen: boolean
  bytes: number
  /** When `bytes` last rose from zero, by `performance.now()`. */
  holdingSinceMillis: number
  /** Closes the connection. */
  readonly close: () => void
}

/**
 * Counts the bytes of all connections of a listener.
 *
 * @since 0.1.0
 * @category models
 */
export class MemoryBudget {
  /** The limit with which the protocol compares `heldBytes`. */
  readonly maxBytes: number
  /** The sum of the bytes of all open shares. */
  heldBytes = 0
  /** Called after each change of `heldBytes`. */
  onChange: (() => void) | undefined
  private readonly holders = new Set<Holder>()

  constructor(maxBytes: number) {
    this.maxBytes = maxBytes
  }

  /** Returns the share of a new connection. `reclaim` calls `close` to close that connection. */
  open(close: () => void): Share {
    const holder: Holder = {
      isOpen: true,
      bytes: 0,
      holdingSinceMillis: 0,
      close,
      add: (bytes) => {
        if (!holder.isOpen || bytes === 0) return
        if (holder.bytes === 0) holder.holdingSinceMillis = performance.now()
        holder.bytes += bytes
        this.heldBytes += bytes
        this.onChange?.()
      },
      end: () => {
        // This comes first, because `add` does nothing once the share is closed.
        holder.add(-holder.bytes)
        holder.isOpen = false
        this.holders.delete(holder)
      }
    }
    this.holders.add(holder)
    return holder
  }

  /**
   * Closes connections, the largest first, until at most `targetBytes` are held. It spares those that have
   * held memory for less than `minAgeMillis` without a break. Returns whether the target was reached.
   */
  reclaim(targetBytes: number, minAgeMillis = 0): boolean {
    if (this.heldBytes <= targetBytes) return true
    const cutoffMillis = performance.now() - minAgeMillis
    const candidates = Array.from(this.holders).filter(
      ({ bytes, holdingSinceMillis }) => bytes > 0 && holdingSinceMillis <= cutoffMillis
    )
    const largestFirst = candidates.toSorted((one, other) => other.bytes - one.bytes)
    for (const holder of largestFirst) {
      holder.end()
      holder.close()
      if (this.heldBytes <= targetBytes) return true
    }
    return false
  }
}

/**
 * The memory that this process may use: the limit of its container, or else all memory of the host. If there
 * is no such limit, `constrainedMemory` returns 0 or a very large number.
 */
const processMemoryBytes = (): number => Math.min(NodeOs.totalmem(), process.constrainedMemory() || Infinity)

/**
 * Lowers a default memory limit of `bytes` to at most a sixteenth of the available memory. In a small
 * container, the system would otherwise kill the node before the limit is reached. The fraction is small
 * because the node makes several copies of what clients send.
 */
export const fitToMemory = (bytes: number, availableBytes = processMemoryBytes()): number =>
  Math.min(bytes, Math.floor(availableBytes / 16))

/**
 * The memory that the connections of one listener hold: requests in transfer, and responses that are not read
 * yet.
 *
 * Memory is taken back by closing the connections that hold the most. That also ends the requests that they
 * have queued, and unlike an error it cannot be mistaken for "no effect": a client that loses its connection
 * knows that the outcome of its writes is unknown. Each protocol decides when to wait, to reject a request
 * before it runs, or to take memory back.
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

interface Holder extends Share {
  isOpen: boolean
  bytes: number
  /** Since when it has held memory without a break, by `performance.now()`. */
  sinceMillis: number
  readonly close: () => void
}

/**
 * Counts the bytes of all connections of a listener.
 *
 * @since 0.1.0
 * @category models
 */
export class MemoryBudget {
  readonly maxBytes: number
  heldBytes = 0
  /** Called after each change of `heldBytes`. */
  onChange: (() => void) | undefined
  private readonly holders = new Set<Holder>()

  constructor(maxBytes: number) {
    this.maxBytes = maxBytes
  }

  /** Adds a connection. `close` must close it. */
  open(close: () => void): Share {
    const holder: Holder = {
      isOpen: true,
      bytes: 0,
      sinceMillis: 0,
      close,
      add: (bytes) => {
        if (!holder.isOpen || bytes === 0) return
        if (holder.bytes === 0) holder.sinceMillis = performance.now()
        holder.bytes += bytes
        this.heldBytes += bytes
        this.onChange?.()
      },
      end: () => {
        holder.add(-holder.bytes)
        holder.isOpen = false
        this.holders.delete(holder)
      }
    }
    this.holders.add(holder)
    return holder
  }

  /**
   * Closes connections, the largest first, until at most `targetBytes` are held. Only those that have held
   * memory for `minAgeMillis` are closed. Returns whether the target was reached.
   */
  reclaim(targetBytes: number, minAgeMillis = 0): boolean {
    if (this.heldBytes <= targetBytes) return true
    const latestMillis = performance.now() - minAgeMillis
    const candidates = Array.from(this.holders).filter(
      ({ bytes, sinceMillis }) => bytes > 0 && sinceMillis <= latestMillis
    )
    for (const holder of candidates.toSorted((one, other) => other.bytes - one.bytes)) {
      holder.end()
      holder.close()
      if (this.heldBytes <= targetBytes) return true
    }
    return false
  }
}

/** The memory that this process may use. Without a limit, Node returns 0 or a very large number. */
const processBytes = (): number => Math.min(NodeOs.totalmem(), process.constrainedMemory() || Infinity)

/**
 * A default limit of `bytes`, but at most a sixteenth of the memory, because the system would kill the node
 * in a small container. What clients send is copied several times.
 */
export const fitToMemory = (bytes: number, availableBytes = processBytes()): number =>
  Math.min(bytes, Math.floor(availableBytes / 16))

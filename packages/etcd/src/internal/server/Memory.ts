/**
 * Counts the memory that the calls of the etcd API hold, so that clients cannot exhaust the node's memory.
 * The listener has one _budget_, each connection has a _share_ of it, and each call has an _account_ in that
 * share. `Connections.ts` sets this up.
 *
 * There are two thresholds:
 *
 * - Above a third of the budget, memory is _scarce_. Watches, large reads and large transactions then wait
 *   before they take more. They can afford to, because their data is safe in the store.
 * - Above the whole budget, connections are closed until the rest fits, starting with the one that holds the
 *   most.
 */
import type { MemoryBudget, Share } from "@effect-raft/transport-tcp/unstable"
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"

/** The memory of one call. */
export interface Account {
  /**
   * Counts more bytes, or releases them if the number is negative. If this exceeds the budget, it closes
   * connections, possibly the call's own.
   */
  readonly add: (bytes: number) => void
  /** Releases all bytes of the account. After that, `add` does nothing. */
  readonly close: () => void
  /** False while memory is scarce. */
  readonly hasCapacity: () => boolean
  /**
   * Waits while memory is scarce, for at most `stallTimeoutMillis`. It reserves nothing, so other calls may
   * have made memory scarce again by the time the caller continues.
   */
  readonly awaitCapacity: Effect.Effect<void>
}

/** An estimate of the memory that a call takes besides its messages. */
const callOverheadBytes = 2048
/**
 * How long a call waits for other clients to read their responses. If memory is still scarce then, the
 * connections that hold the most are closed, so that a client that has stopped reading cannot stall
 * everybody's watches.
 */
const stallTimeoutMillis = 5000

/**
 * Call this once for a listener. Call the result once for each connection, with its share, to get the
 * `openAccount` for the calls of that connection.
 */
export const make = (budget: MemoryBudget) => {
  // The events of a watch count twice while they are being encoded. With a third, even the doubled amount
  // stays below the budget, so no connection is closed for it.
  const scarceBytes = budget.maxBytes / 3
  /** Open unless memory is scarce. */
  const capacity = Latch.makeUnsafe(true)
  budget.onChange = () => (budget.heldBytes > scarceBytes ? capacity.closeUnsafe() : capacity.openUnsafe())
  const closeLargestConnections = Effect.sync(() => {
    budget.reclaim(scarceBytes)
  })
  const awaitCapacity = Effect.suspend(() => {
    if (capacity.isOpen()) return Effect.void
    return Effect.timeoutOrElse(capacity.await, {
      duration: stallTimeoutMillis,
      orElse: () => closeLargestConnections
    })
  })
  const hasCapacity = () => capacity.isOpen()

  return (share: Share) => (): Account => {
    let accountBytes = 0
    let isOpen = true
    const add = (bytes: number): void => {
      if (!isOpen) return
      accountBytes += bytes
      share.add(bytes)
      if (budget.heldBytes > budget.maxBytes) budget.reclaim(budget.maxBytes)
    }
    const close = (): void => {
      add(-accountBytes)
      isOpen = false
    }
    add(callOverheadBytes)
    return { add, close, hasCapacity, awaitCapacity }
  }
}

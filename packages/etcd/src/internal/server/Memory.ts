/**
 * Counts the memory of each call in the listener's budget. Watches and large reads wait long before its
 * limit, because their data is safe in the store. At the limit, the connection that holds the most is
 * closed.
 */
import type { MemoryBudget, Share } from "@effect-raft/transport-tcp/unstable"
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"

/** The memory of one call. */
export interface Account {
  /** A negative number releases memory. */
  readonly add: (bytes: number) => void
  /** Releases all of it. */
  readonly close: () => void
  /** False while memory is scarce. */
  readonly hasCapacity: () => boolean
  /** Others may have taken the memory when it returns. */
  readonly awaitCapacity: Effect.Effect<void>
}

/** What a call takes besides its messages. */
const callBytes = 2048
/** How long watches wait for other clients to read. */
const stallTimeoutMillis = 5000

/** Returns a function that takes the share of a connection, and returns how its calls open their accounts. */
export const make = (budget: MemoryBudget) => {
  // Events count twice while they are encoded, and that must not reach the limit.
  const scarceBytes = budget.maxBytes / 3
  const capacity = Latch.makeUnsafe(true)
  budget.onChange = () => (budget.heldBytes > scarceBytes ? capacity.closeUnsafe() : capacity.openUnsafe())
  const awaitCapacity = Effect.suspend(() =>
    capacity.isOpen()
      ? Effect.void
      : capacity.await.pipe(
          Effect.timeoutOrElse({
            duration: stallTimeoutMillis,
            orElse: () => Effect.sync(() => void budget.reclaim(scarceBytes))
          })
        )
  )
  const hasCapacity = () => capacity.isOpen()

  return (share: Share) => (): Account => {
    let [held, isOpen] = [0, true]
    const add = (bytes: number): void => {
      if (!isOpen) return
      held += bytes
      share.add(bytes)
      if (budget.heldBytes > budget.maxBytes) budget.reclaim(budget.maxBytes)
    }
    const close = (): void => {
      add(-held)
      isOpen = false
    }
    add(callBytes)
    return { add, close, hasCapacity, awaitCapacity }
  }
}

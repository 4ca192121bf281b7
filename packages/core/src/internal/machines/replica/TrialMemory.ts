/**
 * Tells the leader whether its heap has enough free space for the trial of an upgrade (`UpgradeTrial.ts`). A
 * trial that doesn't fit would abort the leader's process, and then that of each next leader.
 *
 * A trial needs memory for two further states: the copy, and what `migrate` makes of it. The size of the heap
 * doesn't tell how much that is, because it includes the application's own memory. So the size of the state
 * is estimated from its values. Whatever can't be measured is assumed to fit, and that includes a
 * `Structure`, which may hide its contents.
 */
import * as Effect from "effect/Effect"
import * as Versions from "../definition/Versions.ts"
import type { Heap } from "../model/Heap.ts"
import { childrenOf } from "../state/StateShape.ts"
import { withLongKeys } from "./HeapUse.ts"
import type { Replica } from "./Replica.ts"

/**
 * A state up to this size is always tried. Otherwise an application that keeps its heap nearly full, for
 * example with a cache, could never upgrade even a tiny state.
 */
const smallStateBytes = 16 * 1024 * 1024

/** How long to wait for a garbage collection. One that was requested begins within 20 seconds. */
const collectionTimeoutSeconds = 30

/** The estimate lets other fibers run after this many values, so that it doesn't delay the heartbeats. */
const valuesPerStep = 10_000

/** Roughly what V8 needs for a value: for a number or a boolean, for a string's header, and for an object. */
const primitiveBytes = 8
const stringHeaderBytes = 24
const objectBytes = 80

/** Whether a trial fits. If the heap is more than a third full, this may wait for a garbage collection. */
export const fits = Effect.fnUntraced(function* (heap: Heap["Service"], replica: Replica) {
  if (heap.isLimitEnforced === false) return true
  if (!Versions.at(replica.machine, replica.version()).hasSchema) return true
  // Even if the whole heap is state, there is space for it twice more.
  if (heap.allocatedBytes() <= heap.limitBytes / 3) return true

  const stateBytes = yield* estimateBytes(
    replica.view().state,
    Math.max(smallStateBytes, heap.limitBytes / 3)
  )
  // The copy also has the replica's tables, but `migrate` doesn't copy those again.
  const tableBytes = replica.keys.bytes + replica.schedule.bytes + replica.sessions.bytes
  if (stateBytes + tableBytes <= smallStateBytes) return true

  const fitsBeside = (usedBytes: number): boolean => {
    // The estimate can be too high, but the state can't be larger than the heap that contains it.
    const trialBytes = Math.min(2 * stateBytes + tableBytes, 2 * usedBytes)
    return usedBytes + trialBytes <= heap.limitBytes
  }
  // `allocatedBytes` includes garbage, so only a collection can show that a trial does not fit.
  if (fitsBeside(heap.allocatedBytes())) return true
  return fitsBeside(yield* measureAfterCollection(heap))
})

/**
 * The size of the heap without garbage. The result of the last collection won't do, because it may date from
 * before this node had loaded its state.
 */
const measureAfterCollection = Effect.fnUntraced(function* (heap: Heap["Service"]) {
  const previousBytes = heap.usedBytes()
  yield* heap.requestCollection
  for (let waitedSeconds = 0; waitedSeconds < collectionTimeoutSeconds; waitedSeconds++) {
    if (heap.usedBytes() !== previousBytes) break
    yield* Effect.sleep("1 second")
  }
  return heap.usedBytes()
})

/**
 * Estimates the memory that a copy of an immutable state takes. It stops counting once it is above
 * `maxBytes`, because a third of the heap's limit is already too much.
 */
const estimateBytes = Effect.fnUntraced(function* (state: unknown, maxBytes: number) {
  /** For each object on the path to the current value, the children that are still to be counted. */
  const path: Array<Iterator<unknown>> = [[state].values()]
  let bytes = 0
  for (let steps = 1; path.length > 0 && bytes <= maxBytes; steps++) {
    if (steps % valuesPerStep === 0) yield* Effect.yieldNow
    const next = path.at(-1)!.next()
    const value: unknown = next.value
    if (next.done === true) {
      path.pop()
    } else if (typeof value === "string" || value instanceof Uint8Array) {
      bytes += stringHeaderBytes + value.length
    } else if (typeof value === "object" && value !== null) {
      bytes += objectBytes
      path.push(childrenOf(value, withLongKeys)[Symbol.iterator]())
    } else {
      bytes += primitiveBytes
    }
  }
  return bytes
})

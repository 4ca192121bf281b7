/**
 * Tells the leader whether its heap has enough free space for the trial of an upgrade (`UpgradeTrial.ts`). A
 * trial that doesn't fit would abort the leader's process, and then that of each next leader.
 *
 * A trial needs memory for two further states: the copy, and what `migrate` makes of it. The size of the heap
 * doesn't tell how much that is, because it includes the application's own memory. So the size of the state
 * is estimated from its values. Whatever can't be measured is assumed to fit, and that includes a `Structure`
 * (a state that the application implements itself, without a Schema), which may hide its contents.
 */
import * as Effect from "effect/Effect"
import * as HashSet from "effect/HashSet"
import * as Predicate from "effect/Predicate"
import * as Versions from "../definition/Versions.ts"
import type { Heap } from "../model/Heap.ts"
import { childrenOf } from "../state/WorkUnits.ts"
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

/** Roughly what V8 needs for each kind of value, without the values that it contains. */
const bytesPer = {
  numberOrBoolean: 8,
  bigint: 32,
  stringHeader: 24,
  byteArrayHeader: 220,
  object: 80,
  memberOfSet: 20,
  memberOfHashSet: 100
}

/**
 * An object with more fields than this is taken for a Record. The objects of a Struct share the names of
 * their fields, while each key of a Record takes memory of its own.
 */
const maxStructFields = 64

/** V8 stores a string with two bytes per character if it has even one character outside Latin-1. */
const outsideLatin1 = /[\u0100-\uffff]/

/** Whether a trial fits. If the heap is more than a third full, this may wait for a garbage collection. */
export const fits = Effect.fnUntraced(function* (heap: Heap["Service"], replica: Replica) {
  if (heap.isLimitEnforced === false) return true
  if (!Versions.at(replica.machine, replica.version()).hasSchema) return true
  // Even if everything in the heap is state, there is space for two more of it.
  if (heap.allocatedBytes() <= heap.limitBytes / 3) return true

  // A state above a third of the limit can't fit three times, so its exact size doesn't matter.
  const maxBytes = Math.max(smallStateBytes, heap.limitBytes / 3)
  const stateBytes = yield* estimateBytes(replica.view().state, maxBytes)
  // The copy also has the idempotency keys, the schedule and the sessions, but `migrate` doesn't copy those
  // again.
  const tableBytes = replica.keys.bytes + replica.schedule.bytes + replica.sessions.bytes
  if (stateBytes + tableBytes <= smallStateBytes) return true

  /** Whether the trial fits into a heap of which `usedBytes` are taken. */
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
 * Requests a garbage collection, and returns the size of the heap after it. The result of the last collection
 * won't do, because it may date from before this node had loaded its state. `usedBytes` changes only with a
 * collection, so a new value shows that one has happened. After the timeout, this returns the old value.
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
 * Estimates the memory that a copy of an immutable state takes, by a depth-first walk through its values. It
 * stops counting once the sum is above `maxBytes`.
 */
export const estimateBytes = Effect.fnUntraced(function* (state: unknown, maxBytes: number) {
  /** For each object on the path to the current value, the children that are still to be counted. */
  const path: Array<Iterator<unknown>> = [[state].values()]
  let bytes = 0
  for (let steps = 1; path.length > 0 && bytes <= maxBytes; steps++) {
    if (steps % valuesPerStep === 0) yield* Effect.yieldNow
    const next = path.at(-1)!.next()
    if (next.done === true) {
      path.pop()
      continue
    }
    const value: unknown = next.value
    bytes += estimateOwnBytes(value)
    if (Predicate.isObjectOrArray(value) && !(value instanceof Uint8Array))
      path.push(childrenOf(value, listFields)[Symbol.iterator]())
  }
  return bytes
})

/** Estimates the memory of a value, without that of the values that it contains. */
const estimateOwnBytes = (value: unknown): number => {
  if (typeof value === "string")
    return bytesPer.stringHeader + value.length * (outsideLatin1.test(value) ? 2 : 1)
  if (typeof value === "bigint") return bytesPer.bigint
  if (value instanceof Uint8Array) return bytesPer.byteArrayHeader + value.length
  if (value instanceof Set) return bytesPer.object + value.size * bytesPer.memberOfSet
  if (HashSet.isHashSet(value)) return bytesPer.object + HashSet.size(value) * bytesPer.memberOfHashSet
  return Predicate.isObjectOrArray(value) ? bytesPer.object : bytesPer.numberOrBoolean
}

/**
 * Lists what to count for a plain object. For a Record, those are the pairs of key and value, as for a Map.
 * For a Struct, they are the values, and only unusually long keys, which probably are data.
 */
const listFields = (object: object): ReadonlyArray<unknown> =>
  Object.keys(object).length > maxStructFields ? Object.entries(object) : withLongKeys(object)

/**
 * Guesses the order in which the operations of `KvWorkload` took effect. If that order is valid, the
 * linearizability checker needs no search, which makes it much faster. A wrong guess does not change the
 * verdict.
 *
 * Each operation gets a _sort key_, which places it in the log. That of a command is its log index. A read
 * has no log entry, so its sort key may lie between two indexes: a read that saw the write of entry 7 gets
 * 7.5.
 */
import type { KvOperation } from "@effect-raft/testing/Linearizability"

/** An operation that got an answer. */
export type Answered = Command | Read

interface Command {
  readonly _tag: "Command"
  readonly operation: KvOperation
  readonly index: number
}

interface Read {
  readonly _tag: "Read"
  readonly operation: KvOperation
  /** The log index of the write that the read saw; `undefined` if the key did not exist. */
  readonly seenRevision: number | undefined
}

/**
 * Sorts the operations by sort key, and puts the earlier call first if two sort keys are equal. `byCall` must
 * be in the order in which the operations were called.
 */
export const guessOrder = (byCall: ReadonlyArray<Answered>): ReadonlyArray<KvOperation> => {
  const byKey = Map.groupBy(byCall, ({ operation }) => operation.input.key)
  const sortKeys = new Map(Array.from(byKey.values()).flatMap((ofKey) => Array.from(findSortKeys(ofKey))))
  return byCall
    .map((answered) => ({ operation: answered.operation, sortKey: sortKeys.get(answered)! }))
    .sort((one, other) => one.sortKey - other.sortKey || one.operation.callNanos - other.operation.callNanos)
    .map(({ operation }) => operation)
}

/**
 * The sort key of each operation on one key. A read gets the earliest sort key that meets two conditions:
 *
 * - It is after the write that the read saw. If the read found nothing, it is after the start of a period in
 *   which the key was absent.
 * - It is not before any operation that had returned when the read was called.
 */
const findSortKeys = (byCall: ReadonlyArray<Answered>): ReadonlyMap<Answered, number> => {
  const sortKeys = new Map<Answered, number>()
  const absences = findAbsences(byCall)
  const byReturn = byCall.toSorted((one, other) => one.operation.returnNanos - other.operation.returnNanos)
  /** How many operations had returned before the current one was called. */
  let returnedCount = 0
  /** The highest sort key among those operations. */
  let minSortKey = 0
  /** The index of the first absence that has not ended by `minSortKey`, or else of the last one. */
  let absenceIndex = 0

  for (const current of byCall) {
    // No operation returns before it is called. So this loop stops at `current` at the latest, and visits
    // only operations that were called earlier, which have a sort key.
    while (byReturn[returnedCount]!.operation.returnNanos < current.operation.callNanos) {
      minSortKey = Math.max(minSortKey, sortKeys.get(byReturn[returnedCount]!)!)
      returnedCount++
    }
    if (current._tag === "Command") {
      sortKeys.set(current, current.index)
      continue
    }
    while (absenceIndex < absences.length - 1 && hasEndedBy(absences[absenceIndex]!, minSortKey)) {
      absenceIndex++
    }
    const seenIndex = current.seenRevision ?? absences[absenceIndex]!.from
    sortKeys.set(current, Math.max(minSortKey, seenIndex + 0.5))
  }
  return sortKeys
}

/** A period in which a key did not exist. */
interface Absence {
  /** The log index of the delete that began the period, or the start of the log, which is 0. */
  readonly from: number
  /** The log index of the write that created the key; `undefined` if there is none. */
  to: number | undefined
}

const hasEndedBy = ({ to }: Absence, sortKey: number): boolean => to !== undefined && to <= sortKey

/** The periods in which a key was absent, in order. There is at least the one before the first write. */
const findAbsences = (operationsOfKey: ReadonlyArray<Answered>): ReadonlyArray<Absence> => {
  const absences: Array<Absence> = [{ from: 0, to: undefined }]
  const writesInLogOrder = operationsOfKey.filter(isWrite).sort((one, other) => one.index - other.index)
  for (const { index, operation } of writesInLogOrder) {
    const lastAbsence = absences.at(-1)!
    const isAbsent = lastAbsence.to === undefined
    if (operation.input.op === "delete") {
      if (!isAbsent) absences.push({ from: index, to: undefined })
      continue
    }
    // A compare-and-set whose condition did not hold has written nothing.
    const wasRefused = operation.outcome._tag === "Ok" && operation.outcome.output === false
    if (isAbsent && !wasRefused) lastAbsence.to = index
  }
  return absences
}

/** Not every command writes: some transactions only read. */
const isWrite = (answered: Answered): answered is Command =>
  answered._tag === "Command" && answered.operation.input.op !== "get"

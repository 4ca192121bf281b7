/**
 * A model of the key-value store, against which `StoreRounds.ts` checks the real state machine. It says what
 * each command must reply, and what a range contains at each revision.
 *
 * The model is meant to be obviously right, so it keeps a full, sorted list of the entries for every
 * revision. It has no leases, users, quota or size limits. A _revision_ is the log index of a command that
 * has changed an entry.
 */
import * as Key from "../../src/Key.ts"
import type { KvCommand } from "../../src/KvMachine.ts"
import * as RangeRequest from "../../src/internal/machine/RangeRequest.ts"
import type * as TxnCommand from "../../src/internal/machine/TxnCommand.ts"
import type { Entry } from "../../src/internal/store/Entry.ts"
import type { Bounds } from "../../src/internal/store/KeyRange.ts"

type Condition = NonNullable<Extract<KvCommand, { readonly _tag: "Put" }>["condition"]>

/** Like `RangeRequest.RangeResult`, which describes the fields, but with decoded entries. */
export interface RangeAnswer {
  readonly revision: number
  readonly count: number
  readonly entries: ReadonlyArray<Entry>
  readonly more: boolean
  readonly next: Bounds | null
}

/** The result of one operation of a transaction. */
type Result =
  | { readonly _tag: "Put"; readonly revision: number; readonly previous: ReadonlyArray<Entry> }
  | {
      readonly _tag: "Deleted"
      readonly revision: number
      readonly count: number
      readonly previous: ReadonlyArray<Entry>
    }
  | ({ readonly _tag: "Range" } & RangeAnswer)
  | { readonly _tag: "Txn"; readonly succeeded: boolean; readonly results: ReadonlyArray<Result> }

const bytesOf = (text: string | Uint8Array) => (typeof text === "string" ? Key.toBytes(text) : text)

/** Compares keys or values by their bytes. */
const compare = (one: string | Uint8Array, other: string | Uint8Array) =>
  Buffer.compare(bytesOf(one), bytesOf(other))

const isIn = (key: string, { from, to }: Bounds) =>
  compare(from, key) <= 0 && (to === null || compare(key, to) < 0)

/** The limit of a read that has none of its own. It is the most entries that the store returns at once. */
const defaultLimit = RangeRequest.maxPageEntries

export class StoreModel {
  /** The state after each revision, oldest first. A compaction removes none of them. */
  readonly states: Array<{ readonly revision: number; readonly entries: ReadonlyArray<Entry> }> = [
    { revision: 0, entries: [] }
  ]

  /** The revision of the last successful `Compact`. */
  compactedRevision = 0

  get entries(): ReadonlyArray<Entry> {
    return this.states.at(-1)!.entries
  }

  get revision(): number {
    return this.states.at(-1)!.revision
  }

  /** Applies the command at this log index, and returns its reply in the form of `KvFixture.Reply`. */
  apply(command: KvCommand, index: number): object {
    switch (command._tag) {
      case "Put":
      case "Delete": {
        const current = this.find(command.key)
        if (!conditionHolds(command.condition, current))
          return { _tag: "ConditionFailed", key: command.key, revision: current?.revision ?? null }
        if (command._tag === "Put") {
          this.put(command.key, command.value, null, index)
          return { _tag: "Done", value: index }
        }
        this.remove({ from: command.key, to: `${command.key}\0` }, index)
        return { _tag: "Done", value: current !== undefined }
      }
      case "Txn":
        return this.txn(command, index)
      case "Compact": {
        const { revision } = command
        if (revision > this.revision) return { _tag: "FutureRevision", revision, current: this.revision }
        if (revision <= this.compactedRevision)
          return { _tag: "Compacted", oldest: this.compactedRevision, newest: this.revision }
        this.compactedRevision = revision
        return { _tag: "Done", value: undefined }
      }
      default:
        throw new Error(`${command._tag} is not part of this model`)
    }
  }

  /** Reads a range from `entries`, which are the current ones unless those of an older state are passed. */
  range(request: RangeRequest.RangeRequest, entries = this.entries): Omit<RangeAnswer, "revision"> {
    const { isReversed = false, keysOnly = false, limit = defaultLimit, range, sortBy = "key" } = request
    const ascending = (one: Entry, other: Entry) =>
      sortBy === "key" || sortBy === "value"
        ? compare(one[sortBy], other[sortBy])
        : one[sortBy] - other[sortBy]
    const inRange = entries.filter(({ key }) => isIn(key, range))
    const matching = inRange
      .filter(({ revision }) => isBetween(revision, request.minRevision, request.maxRevision))
      .filter(({ createRevision }) =>
        isBetween(createRevision, request.minCreateRevision, request.maxCreateRevision)
      )
      .toSorted((one, other) => (isReversed ? ascending(other, one) : ascending(one, other)))
    const returned = matching.slice(0, limit)
    const more = limit > 0 && limit < matching.length
    // A limit of 0 only counts, which leaves the whole range to read. Any other read can be continued only if
    // it is sorted by key.
    const canContinue = limit === 0 ? inRange.length > 0 : more && sortBy === "key"
    return {
      count: inRange.length,
      entries: keysOnly ? returned.map((entry) => ({ ...entry, value: new Uint8Array(0) })) : returned,
      more,
      next: canContinue ? restOf(range, returned.at(-1)?.key, isReversed) : null
    }
  }

  private txn(outermost: TxnCommand.Txn, index: number): object {
    // All comparisons, even those of nested transactions, see the state before the first operation.
    const before = this.entries
    const succeeds = (txn: TxnCommand.Txn): boolean =>
      txn.if.every((comparison) => comparisonHolds(before, comparison))
    const branchOf = (txn: TxnCommand.Txn) => (succeeds(txn) ? txn.then : txn.else)
    const operationsToRun = (txn: TxnCommand.Txn): ReadonlyArray<TxnCommand.Operation> =>
      branchOf(txn).flatMap((operation) =>
        operation._tag === "Txn" ? operationsToRun(operation) : [operation]
      )

    // A put can keep the key's value (`null`) or its lease. If the key does not exist, the whole transaction
    // fails before it has changed anything.
    for (const operation of operationsToRun(outermost)) {
      const needsKey = operation._tag === "Put" && (operation.value === null || operation.lease === "keep")
      if (needsKey && this.find(operation.key) === undefined)
        return { _tag: "KeyNotFound", key: operation.key }
    }

    const run = (operation: TxnCommand.Operation): Result => {
      switch (operation._tag) {
        case "Put": {
          const current = this.find(operation.key)
          const lease = operation.lease === "keep" ? current!.lease : operation.lease
          this.put(operation.key, operation.value ?? current!.value, lease, index)
          return {
            _tag: "Put",
            revision: index,
            previous: operation.previous && current !== undefined ? [current] : []
          }
        }
        case "Delete": {
          const removed = this.remove(operation.range, index)
          return {
            _tag: "Deleted",
            revision: this.revision,
            count: removed.length,
            previous: operation.previous ? removed : []
          }
        }
        case "Range":
          return { _tag: "Range", revision: this.revision, ...this.range(operation) }
        case "Txn":
          return { _tag: "Txn", succeeded: succeeds(operation), results: branchOf(operation).map(run) }
      }
    }
    const results = branchOf(outermost).map(run)
    return { _tag: "Done", value: { revision: this.revision, succeeded: succeeds(outermost), results } }
  }

  private find(key: string): Entry | undefined {
    return this.entries.find((entry) => entry.key === key)
  }

  private put(key: string, value: Uint8Array, lease: bigint | null, revision: number): void {
    const current = this.find(key)
    const createRevision = current?.createRevision ?? revision
    const entry = { key, value, revision, createRevision, version: (current?.version ?? 0) + 1, lease }
    const others = this.entries.filter((other) => other !== current)
    this.setState(
      revision,
      [...others, entry].toSorted((one, other) => compare(one.key, other.key))
    )
  }

  /** Returns the removed entries. If there are none, the store gets no new revision. */
  private remove(range: Bounds, revision: number): ReadonlyArray<Entry> {
    const removed = this.entries.filter(({ key }) => isIn(key, range))
    if (removed.length > 0)
      this.setState(
        revision,
        this.entries.filter(({ key }) => !isIn(key, range))
      )
    return removed
  }

  /** Records the new state. The writes of a transaction share one revision, and so one state. */
  private setState(revision: number, entries: ReadonlyArray<Entry>): void {
    if (this.revision === revision) this.states.pop()
    this.states.push({ revision, entries })
  }
}

const isBetween = (value: number, min = -Infinity, max = Infinity): boolean => value >= min && value <= max

/** The part of a range that is left after a read that has ended with `lastKey`. */
const restOf = (range: Bounds, lastKey: string | undefined, isReversed: boolean): Bounds => {
  if (lastKey === undefined) return range
  // Appending a zero byte gives the first possible key after `lastKey`.
  return isReversed ? { ...range, to: lastKey } : { ...range, from: `${lastKey}\0` }
}

/** Whether a `Put` or `Delete` with this condition may change the key's current entry. */
const conditionHolds = (condition: Condition | undefined, current: Entry | undefined): boolean => {
  if (condition === undefined) return true
  if (condition._tag === "IfAbsent") return current === undefined
  return current?.revision === condition.revision
}

/**
 * A transaction's comparison must hold for every entry of its range. If the range is empty, a comparison of
 * values fails, and any other field counts as 0. So does the lease of an entry that has none.
 */
const comparisonHolds = (
  entries: ReadonlyArray<Entry>,
  { field, range, relation, to }: TxnCommand.Comparison
): boolean => {
  const found = entries.filter(({ key }) => isIn(key, range))
  if (field === "value")
    return found.length > 0 && found.every(({ value }) => isRelated(compare(value, to), relation))
  const numbers = found.length === 0 ? [0] : found.map((entry) => entry[field] ?? 0)
  return numbers.every((number) => isRelated(Number(number) - Number(to), relation))
}

/** `order` is negative, zero or positive, like the result of `compare`. */
const isRelated = (order: number, relation: TxnCommand.Comparison["relation"]): boolean =>
  ({ "=": order === 0, "!=": order !== 0, "<": order < 0, ">": order > 0 })[relation]

/**
 * Converts a reply of the real state machine to the model's form. The state machine returns entries as
 * encoded _records_, in the fields `records` and `previous`. They can be nested in a reply's `value` and in a
 * transaction's `results`.
 */
export const withDecodedEntries = (reply: unknown): unknown => {
  if (Array.isArray(reply)) return reply.map(withDecodedEntries)
  if (typeof reply !== "object" || reply === null || reply instanceof Uint8Array) return reply
  const decoded: Record<string, unknown> = {}
  for (const [name, value] of Object.entries(reply as Record<string, unknown>)) {
    if (name === "records") decoded["entries"] = entriesOf(value as Uint8Array)
    else if (name === "previous") decoded[name] = entriesOf(value as Uint8Array)
    else if (name === "results" || name === "value") decoded[name] = withDecodedEntries(value)
    else decoded[name] = value
  }
  return decoded
}

/** Decodes records, with each value as a plain `Uint8Array` of its own, as in the model. */
const entriesOf = (records: Uint8Array) =>
  RangeRequest.entriesOf(records).map((entry) => ({ ...entry, value: Uint8Array.from(entry.value) }))

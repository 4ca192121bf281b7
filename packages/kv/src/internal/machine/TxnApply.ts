/**
 * Applies a transaction (see `TxnCommand`) to the key-value store, for the `Txn` command and the `ReadTxn`
 * query.
 *
 * The store cannot undo a write, so everything that can fail comes before the first change:
 *
 * 1. `PathFinder` decides the comparisons. That gives the _path_: the operations that will run.
 * 2. `checkWrites` checks the path's puts and deletions against the current state.
 * 3. `DryRun` computes the result of each operation, and collects the writes in `PendingRecords`.
 * 4. The pending writes are committed to the store.
 *
 * A transaction that fails has changed nothing. Its error is returned, except for `QuotaExceeded`, which is
 * thrown, because that is how any handler reports that its state machine is full.
 */
import { QuotaExceeded } from "@effect-raft/core/RaftError"
import * as Schema from "effect/Schema"
import * as KvError from "../../KvError.ts"
import type { Entry } from "../store/Entry.ts"
import * as KeyRange from "../store/KeyRange.ts"
import { weigh } from "../store/KvKey.ts"
import type { KvStore } from "../store/KvStore.ts"
import type { Records } from "../store/Records.ts"
import * as LeaseCommand from "./LeaseCommand.ts"
import { PendingRecords } from "./PendingRecords.ts"
import * as RangeRead from "./RangeRead.ts"
import * as RangeRequest from "./RangeRequest.ts"
import * as TxnCommand from "./TxnCommand.ts"

/**
 * Why a transaction was refused. A comparison that does not hold is no error: it selects the `else` branch.
 */
export const TxnError = Schema.Union([
  KvError.KeyNotFound,
  KvError.RangeTooLarge,
  KvError.ResultTooLarge,
  KvError.LeaseNotFound,
  KvError.LeaseFull
])

/** The branch that a transaction takes. */
interface Path {
  /** Whether all comparisons held, so that the steps are those of `then`. */
  readonly succeeded: boolean
  readonly steps: ReadonlyArray<Step>
}

/** An operation on a path. A nested transaction is replaced by its own path. */
type Step =
  | Exclude<TxnCommand.Operation, TxnCommand.TxnOperation>
  | { readonly _tag: "Path"; readonly path: Path }

type Write = Extract<TxnCommand.Operation, { readonly _tag: "Put" | "Delete" }>

const noRecords = new Uint8Array(0)

/** Applies `txn`, which must have passed `TxnValidation.validate`. All its writes get `revision`. */
export const apply = (
  store: KvStore,
  txn: TxnCommand.Txn,
  revision: number
): TxnCommand.TxnDone | typeof TxnError.Type => {
  const finder = new PathFinder(store.current)
  const path = finder.findPath(txn)
  const { comparedKeys } = finder
  if (comparedKeys > TxnCommand.maxRemovedKeys) return new KvError.RangeTooLarge({ count: comparedKeys })

  const problem = checkWrites(store, writesOf(path))
  if (problem !== undefined) return problem

  const pending = new PendingRecords(store, revision)
  const results = new DryRun(store.current, pending).runPath(path)
  if (results instanceof Error) return results

  pending.commit()
  return { revision: store.current.revision, succeeded: path.succeeded, results }
}

/** Decides the comparisons of one transaction, and of the nested ones on its path. */
class PathFinder {
  /**
   * The number of keys that were compared so far, where a long key counts as several (`KvKey.weigh`).
   * Comparing too many would delay all other commands, so beyond `maxRemovedKeys` the comparisons give up.
   * The path is then meaningless, and the caller must refuse the transaction.
   */
  comparedKeys = 0
  private readonly records: Records

  constructor(records: Records) {
    this.records = records
  }

  findPath(txn: TxnCommand.Txn): Path {
    const succeeded = txn.if.every((comparison) => this.evaluate(comparison))
    const branch = succeeded ? txn.then : txn.else
    const steps = branch.map((operation): Step =>
      operation._tag === "Txn" ? { _tag: "Path", path: this.findPath(operation) } : operation
    )
    return { succeeded, steps }
  }

  /** Returns whether the comparison is true for every key in its range, and adds to `comparedKeys`. */
  private evaluate(comparison: TxnCommand.Comparison): boolean {
    let isRangeEmpty = true
    for (const key of RangeRead.keysOf(this.records, comparison.range)) {
      isRangeEmpty = false
      this.comparedKeys += weigh(key)
      if (this.comparedKeys > TxnCommand.maxRemovedKeys) return false
      const order = compareField(this.records.get(key)!, comparison)
      if (!satisfies(order, comparison.relation)) return false
    }
    return isRangeEmpty ? holdsForMissingKey(comparison) : true
  }
}

/**
 * Compares the entry's field with `comparison.to`. The result is negative if the field is smaller, and 0 if
 * they are equal.
 */
const compareField = (entry: Entry, comparison: TxnCommand.Comparison): number => {
  if (comparison.field === "value") return RangeRead.compareBytes(entry.value, comparison.to)
  if (comparison.field === "lease") return Number((entry.lease ?? 0n) - comparison.to)
  return entry[comparison.field] - comparison.to
}

/** As in etcd, a missing key has 0 in every numeric field, and any comparison of its value fails. */
const holdsForMissingKey = (comparison: TxnCommand.Comparison): boolean => {
  if (comparison.field === "value") return false
  const order = 0 - Number(comparison.to)
  return satisfies(order, comparison.relation)
}

const satisfies = (order: number, relation: TxnCommand.Comparison["relation"]): boolean => {
  switch (relation) {
    case "=":
      return order === 0
    case "!=":
      return order !== 0
    case "<":
      return order < 0
    case ">":
      return order > 0
  }
}

/** The puts and deletions on a path, including those of nested transactions. */
const writesOf = ({ steps }: Path): ReadonlyArray<Write> =>
  steps.flatMap((step) => {
    if (step._tag === "Path") return writesOf(step.path)
    return step._tag === "Range" ? [] : [step]
  })

/**
 * Returns the reason why these writes cannot be carried out, or `undefined` if they can. Throws
 * `QuotaExceeded` if the puts do not fit into the store's quota.
 */
const checkWrites = (store: KvStore, writes: ReadonlyArray<Write>): typeof TxnError.Type | undefined => {
  const { current } = store
  // This count visits no keys, so it refuses a huge deletion cheaply. `DryRun` counts again, with the weights
  // of long keys.
  let keysToDelete = 0
  for (const write of writes) {
    if (write._tag === "Delete") keysToDelete += current.keys.count(write.range)
    else if (keepsValueOrLease(write) && current.bytesOf(write.key) === undefined)
      return new KvError.KeyNotFound({ key: write.key })
  }
  if (keysToDelete > TxnCommand.maxRemovedKeys) return new KvError.RangeTooLarge({ count: keysToDelete })

  // Only the puts count, so a deletion frees no space for its own transaction.
  const puts = writes.filter((write) => write._tag === "Put")
  if (!store.hasCapacityFor(puts)) throw new QuotaExceeded({ resource: "store" })

  const newLeases = puts.flatMap(({ key, lease }) => (lease === "keep" ? [] : [{ key, lease }]))
  return LeaseCommand.checkKeys(store, newLeases)
}

const keepsValueOrLease = ({ lease, value }: typeof TxnCommand.PutOperation.Type): boolean =>
  value === null || lease === "keep"

/**
 * Runs the operations of a path without changing the store. It adds their writes to `pending`, and returns
 * their results, or the refusal of the first one that exceeds a limit.
 *
 * Ranges are read from `pending`, so that they see the writes before them. Puts and deletions can read
 * `current`, because `TxnValidation.validate` ensures that no other operation on the path writes a key that
 * is put.
 */
class DryRun {
  /** The state before the transaction. */
  private readonly current: Records
  /** The state after the operations that have run so far. */
  private readonly pending: PendingRecords
  private readonly usage = new RangeRead.Usage()
  /**
   * The number of keys in the ranges of the deletions so far. A long key counts as several, and a key counts
   * again for each range that contains it.
   */
  private keysToDelete = 0

  constructor(current: Records, pending: PendingRecords) {
    this.current = current
    this.pending = pending
  }

  runPath({ steps }: Path): ReadonlyArray<TxnCommand.Result> | RangeRead.Refusal {
    const results: Array<TxnCommand.Result> = []
    for (const step of steps) {
      const result = this.runStep(step)
      if (result instanceof Error) return result
      results.push(result)
    }
    return results
  }

  private runStep(step: Step): TxnCommand.Result | RangeRead.Refusal {
    switch (step._tag) {
      case "Path": {
        const results = this.runPath(step.path)
        return results instanceof Error ? results : { _tag: "Txn", succeeded: step.path.succeeded, results }
      }
      case "Put":
        return this.put(step)
      case "Delete":
        return this.delete(step)
      case "Range": {
        const { pending, usage } = this
        // To list a range, `PendingRecords` goes through all pending writes, so they count as scanned keys. A
        // single key is looked up directly.
        const scannedWrites = KeyRange.isOneKey(step.range) ? 0 : pending.writes.size
        const refusal = usage.addScanned(scannedWrites)
        if (refusal !== undefined) return refusal
        const result = RangeRead.read(pending, step, usage)
        return result instanceof Error ? result : { _tag: "Range", ...result }
      }
    }
  }

  private put(operation: typeof TxnCommand.PutOperation.Type): TxnCommand.Result | RangeRead.Refusal {
    const { key, lease, previous: wantsPrevious, value } = operation
    const previous = wantsPrevious ? this.collectPrevious([key]) : noRecords
    if (previous instanceof Error) return previous
    // If the put keeps anything, `checkWrites` has made sure that the key exists.
    const existing = keepsValueOrLease(operation) ? this.current.get(key) : undefined
    this.pending.writes.set(key, {
      value: value ?? existing!.value,
      lease: lease === "keep" ? existing!.lease : lease
    })
    return { _tag: "Put", revision: this.pending.revision, previous }
  }

  private delete({
    previous: wantsPrevious,
    range
  }: typeof TxnCommand.DeleteOperation.Type): TxnCommand.Result | RangeRead.Refusal {
    const { writes } = this.pending
    const keys: Array<string> = []
    for (const key of RangeRead.keysOf(this.current, range)) {
      this.keysToDelete += weigh(key)
      if (this.keysToDelete > TxnCommand.maxRemovedKeys)
        return new KvError.RangeTooLarge({ count: this.keysToDelete })
      // No put on the path is in this range, so a pending write of the key is an earlier deletion, whose
      // result already includes the key.
      if (!writes.has(key)) keys.push(key)
    }
    const previous = wantsPrevious ? this.collectPrevious(keys) : noRecords
    if (previous instanceof Error) return previous
    for (const key of keys) writes.set(key, "deletion")
    return { _tag: "Deleted", revision: this.pending.revision, count: keys.length, previous }
  }

  /**
   * Copies the records that these keys had before the transaction, and counts them as part of the answer.
   * Keys that did not exist are skipped.
   */
  private collectPrevious(keys: ReadonlyArray<string>): Uint8Array | RangeRead.Refusal {
    const records = keys.flatMap((key) => this.current.bytesOf(key) ?? [])
    const bytes = records.reduce((total, { byteLength }) => total + byteLength, 0)
    const refusal = this.usage.addReturned(records.length, bytes)
    return refusal ?? RangeRequest.joined(records)
  }
}

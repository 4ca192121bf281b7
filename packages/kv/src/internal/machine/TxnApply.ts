/**
 * How a transaction is applied: first its path is found, then its limits are checked and its results
 * computed, and only then is anything written.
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

/** Why a transaction changed nothing. */
export const TxnError = Schema.Union([
  KvError.KeyNotFound,
  KvError.RangeTooLarge,
  KvError.ResultTooLarge,
  KvError.LeaseNotFound,
  KvError.LeaseFull
])

/** The operations that a transaction carries out. */
interface Path {
  readonly succeeded: boolean
  readonly steps: ReadonlyArray<Step>
}

type Write = Extract<TxnCommand.Operation, { readonly _tag: "Put" | "Delete" }>
type Step =
  | Exclude<TxnCommand.Operation, TxnCommand.TxnOperation>
  | { readonly _tag: "Path"; readonly path: Path }

export const apply = (
  store: KvStore,
  txn: TxnCommand.Txn,
  revision: number
): TxnCommand.TxnDone | typeof TxnError.Type => {
  const decisions = new Decisions(store.current)
  const path = decisions.pathOf(txn)
  const { compared } = decisions
  if (compared > TxnCommand.maxRemovedKeys) return new KvError.RangeTooLarge({ count: compared })
  const writes = writesOf(path)
  const problem = checkWrites(store, writes)
  if (problem !== undefined) return problem
  const pending = new PendingRecords(store, revision)
  const results = new Evaluation(store.current, pending).results(path)
  if (results instanceof Error) return results
  pending.commit()
  return { revision: store.current.revision, succeeded: path.succeeded, results }
}

class Decisions {
  /**
   * The number of keys that were compared. With too many, which would delay all other commands, the decisions
   * are not used.
   */
  compared = 0
  private readonly records: Records

  constructor(records: Records) {
    this.records = records
  }

  pathOf(txn: TxnCommand.Txn): Path {
    const succeeded = txn.if.every((comparison) => this.holds(comparison))
    return {
      succeeded,
      steps: (succeeded ? txn.then : txn.else).map((operation): Step =>
        operation._tag === "Txn" ? { _tag: "Path", path: this.pathOf(operation) } : operation
      )
    }
  }

  private holds(comparison: TxnCommand.Comparison): boolean {
    let isEmpty = true
    for (const key of RangeRead.keysOf(this.records, comparison.range)) {
      isEmpty = false
      this.compared += weigh(key)
      if (this.compared > TxnCommand.maxRemovedKeys) return false
      if (!holdsFor(this.records.get(key)!, comparison)) return false
    }
    return !isEmpty || (comparison.field !== "value" && relates(-Number(comparison.to), comparison.relation))
  }
}

const holdsFor = (entry: Entry, comparison: TxnCommand.Comparison): boolean =>
  relates(
    comparison.field === "value"
      ? RangeRead.compareBytes(entry.value, comparison.to)
      : comparison.field === "lease"
        ? Number((entry.lease ?? 0n) - comparison.to)
        : entry[comparison.field] - comparison.to,
    comparison.relation
  )

const relates = (order: number, relation: TxnCommand.Comparison["relation"]): boolean => {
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

const writesOf = ({ steps }: Path): ReadonlyArray<Write> =>
  steps.flatMap((step) => {
    if (step._tag === "Path") return writesOf(step.path)
    return step._tag === "Range" ? [] : [step]
  })

/** Why these writes cannot be carried out. */
const checkWrites = (store: KvStore, writes: ReadonlyArray<Write>): typeof TxnError.Type | undefined => {
  const { current } = store
  let removed = 0
  for (const write of writes) {
    if (write._tag === "Delete") removed += current.keys.count(write.range)
    else if ((write.value === null || write.lease === "keep") && current.bytesOf(write.key) === undefined)
      return new KvError.KeyNotFound({ key: write.key })
  }
  if (removed > TxnCommand.maxRemovedKeys) return new KvError.RangeTooLarge({ count: removed })
  const puts = writes.filter((write) => write._tag === "Put")
  if (!store.hasCapacityFor(puts)) throw new QuotaExceeded({ resource: "store" })
  return LeaseCommand.checkKeys(
    store,
    puts.flatMap(({ key, lease }) => (lease === "keep" ? [] : [{ key, lease }]))
  )
}

class Evaluation {
  private readonly current: Records
  private readonly pending: PendingRecords
  private readonly usage = new RangeRead.Usage()
  /** The weight of the keys in the ranges to delete. */
  private removed = 0

  constructor(current: Records, pending: PendingRecords) {
    this.current = current
    this.pending = pending
  }

  results({ steps }: Path): ReadonlyArray<TxnCommand.Result> | RangeRead.Refusal {
    const results: Array<TxnCommand.Result> = []
    for (const step of steps) {
      const result = this.result(step)
      if (result instanceof Error) return result
      results.push(result)
    }
    return results
  }

  private result(step: Step): TxnCommand.Result | RangeRead.Refusal {
    switch (step._tag) {
      case "Path": {
        const results = this.results(step.path)
        return results instanceof Error ? results : { _tag: "Txn", succeeded: step.path.succeeded, results }
      }
      case "Put":
        return this.put(step)
      case "Delete":
        return this.delete(step)
      case "Range": {
        const { pending, usage } = this
        // A range is merged with all writes before it.
        const merged = KeyRange.isOneKey(step.range) ? 0 : pending.writes.size
        const result = usage.scan(merged) ?? RangeRead.read(pending, step, usage)
        return result instanceof Error ? result : { _tag: "Range", ...result }
      }
    }
  }

  private put({ key, lease, previous: hasPrevious, value }: typeof TxnCommand.PutOperation.Type) {
    const previous = hasPrevious ? this.recordsOf([key]) : nothing
    if (previous instanceof Error) return previous
    const kept = value === null || lease === "keep" ? this.current.get(key) : undefined
    this.pending.writes.set(key, {
      value: value ?? kept!.value,
      lease: lease === "keep" ? kept!.lease : lease
    })
    return { _tag: "Put", revision: this.pending.revision, previous } as const
  }

  private delete({ previous: hasPrevious, range }: typeof TxnCommand.DeleteOperation.Type) {
    const { writes } = this.pending
    // No put of the transaction is in this range, but deletions may overlap.
    const keys: Array<string> = []
    for (const key of RangeRead.keysOf(this.current, range)) {
      this.removed += weigh(key)
      if (this.removed > TxnCommand.maxRemovedKeys) return new KvError.RangeTooLarge({ count: this.removed })
      if (!writes.has(key)) keys.push(key)
    }
    const previous = hasPrevious ? this.recordsOf(keys) : nothing
    if (previous instanceof Error) return previous
    for (const key of keys) writes.set(key, undefined)
    return { _tag: "Deleted", revision: this.pending.revision, count: keys.length, previous } as const
  }

  /** A copy of the current records of those keys that exist. */
  private recordsOf(keys: ReadonlyArray<string>): Uint8Array | RangeRead.Refusal {
    const records = keys.flatMap((key) => this.current.bytesOf(key) ?? [])
    const bytes = records.reduce((total, { byteLength }) => total + byteLength, 0)
    return this.usage.answer(records.length, bytes) ?? RangeRequest.joined(records)
  }
}

const nothing = new Uint8Array(0)

/** How a transaction is applied: first its path is found, then the limits are checked, and then all operations are applied, or none. */
import * as Schema from "effect/Schema"
import * as KvError from "../../KvError.ts"
import type { Entry } from "../store/Entry.ts"
import type { KvStore } from "../store/KvStore.ts"
import type { Records } from "../store/Records.ts"
import * as LeaseCommand from "./LeaseCommand.ts"
import * as RangeRequest from "./RangeRequest.ts"
import * as TxnCommand from "./TxnCommand.ts"

/** Why a transaction changed nothing. */
export const TxnError = Schema.Union([
  KvError.KeyNotFound,
  KvError.RangeTooLarge,
  KvError.ResultTooLarge,
  KvError.StoreFull,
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
  const problem = problemWith(store, writes)
  if (problem !== undefined) return problem
  const previousBytes = previousBytesOf(store.current, writes)
  if (previousBytes > RangeRequest.maxAnswerBytes) return new KvError.ResultTooLarge({ bytes: previousBytes })
  const results = new Application(store, revision, previousBytes).results(path)
  return { revision: store.current.revision, succeeded: path.succeeded, results }
}

class Decisions {
  /** The number of keys that were compared. With too many, which would delay all other commands, the decisions are not used. */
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
    for (const key of this.records.keys.within(comparison.range)) {
      isEmpty = false
      this.compared += 1
      if (this.compared > TxnCommand.maxRemovedKeys) return false
      if (!holdsFor(this.records.get(key)!, comparison)) return false
    }
    return !isEmpty || (comparison.field !== "value" && relates(-Number(comparison.to), comparison.relation))
  }
}

const holdsFor = (entry: Entry, comparison: TxnCommand.Comparison): boolean =>
  relates(
    comparison.field === "value"
      ? compareBytes(entry.value, comparison.to)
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

const compareBytes = (one: Uint8Array, other: Uint8Array): number => {
  const common = Math.min(one.byteLength, other.byteLength)
  for (let at = 0; at < common; at++) if (one[at] !== other[at]) return one[at]! - other[at]!
  return one.byteLength - other.byteLength
}

const writesOf = ({ steps }: Path): ReadonlyArray<Write> =>
  steps.flatMap((step) => {
    if (step._tag === "Path") return writesOf(step.path)
    return step._tag === "Range" ? [] : [step]
  })

/** Why these writes cannot be carried out. */
const problemWith = (store: KvStore, writes: ReadonlyArray<Write>): typeof TxnError.Type | undefined => {
  const { current } = store
  let removed = 0
  for (const write of writes) {
    if (write._tag === "Delete") removed += current.keys.count(write.range)
    else if ((write.value === null || write.lease === "keep") && current.bytesOf(write.key) === undefined)
      return new KvError.KeyNotFound({ key: write.key })
  }
  if (removed > TxnCommand.maxRemovedKeys) return new KvError.RangeTooLarge({ count: removed })
  const puts = writes.filter((write) => write._tag === "Put")
  if (!store.hasRoomFor(puts)) return new KvError.StoreFull()
  return LeaseCommand.checkKeys(
    store,
    puts.flatMap(({ key, lease }) => (lease === "keep" ? [] : [{ key, lease }]))
  )
}

/** The size of the previous records that the results have. */
const previousBytesOf = (records: Records, writes: ReadonlyArray<Write>): number => {
  let bytes = 0
  for (const write of writes) {
    if (!write.previous) continue
    const keys = write._tag === "Put" ? [write.key] : records.keys.within(write.range)
    for (const key of keys) bytes += records.bytesOf(key)?.byteLength ?? 0
  }
  return bytes
}

class Application {
  private readonly store: KvStore
  private readonly revision: number
  /** For the results of ranges. */
  private readonly room = new RangeRequest.Room()

  constructor(store: KvStore, revision: number, previousBytes: number) {
    this.store = store
    this.revision = revision
    this.room.bytes -= previousBytes
  }

  results({ steps }: Path): ReadonlyArray<TxnCommand.Result> {
    return steps.map((step) => this.result(step))
  }

  private result(step: Step): TxnCommand.Result {
    switch (step._tag) {
      case "Path":
        return { _tag: "Txn", succeeded: step.path.succeeded, results: this.results(step.path) }
      case "Put":
        return this.put(step)
      case "Delete":
        return this.delete(step)
      case "Range":
        return { _tag: "Range", ...RangeRequest.read(this.store.current, step, this.room) }
    }
  }

  private put({ key, lease, previous, value }: typeof TxnCommand.PutOperation.Type): TxnCommand.Result {
    const { current } = this.store
    const record = previous ? current.bytesOf(key)?.slice() : undefined
    const kept = value === null || lease === "keep" ? current.get(key) : undefined
    this.store.put(key, value ?? kept!.value, this.revision, lease === "keep" ? kept!.lease : lease)
    return { _tag: "Put", previous: record ?? nothing }
  }

  private delete({ previous, range }: typeof TxnCommand.DeleteOperation.Type): TxnCommand.Result {
    const { current } = this.store
    const keys = Array.from(current.keys.within(range))
    const records = previous ? RangeRequest.joined(keys.map((key) => current.bytesOf(key)!)) : nothing
    for (const key of keys) this.store.delete(key, this.revision)
    return { _tag: "Deleted", count: keys.length, previous: records }
  }
}

const nothing = new Uint8Array(0)

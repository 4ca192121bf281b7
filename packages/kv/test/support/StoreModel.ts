/**
 * The store as a list of entries, written as simply as possible: what each command must answer, and what a
 * range has at each revision.
 */
import * as Key from "../../src/Key.ts"
import type { KvCommand } from "../../src/KvMachine.ts"
import * as RangeRequest from "../../src/internal/machine/RangeRequest.ts"
import type * as TxnCommand from "../../src/internal/machine/TxnCommand.ts"
import type { Entry } from "../../src/internal/store/Entry.ts"
import type { Bounds } from "../../src/internal/store/KeyRange.ts"

export interface RangeAnswer {
  readonly revision: number
  readonly count: number
  readonly entries: ReadonlyArray<Entry>
  readonly more: boolean
  readonly next: Bounds | null
}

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

const compare = (one: string | Uint8Array, other: string | Uint8Array) =>
  Buffer.compare(bytesOf(one), bytesOf(other))

const isIn = (key: string, { from, to }: Bounds) =>
  compare(from, key) <= 0 && (to === null || compare(key, to) < 0)

export class StoreModel {
  /** The state after each revision. */
  readonly states: Array<{ readonly revision: number; readonly entries: ReadonlyArray<Entry> }> = [
    { revision: 0, entries: [] }
  ]

  compactedRevision = 0

  get entries(): ReadonlyArray<Entry> {
    return this.states.at(-1)!.entries
  }

  get revision(): number {
    return this.states.at(-1)!.revision
  }

  apply(command: KvCommand, index: number): object {
    switch (command._tag) {
      case "Put":
      case "Delete": {
        const current = this.find(command.key)
        const { condition } = command
        if (
          condition?._tag === "IfAbsent"
            ? current !== undefined
            : condition && current?.revision !== condition.revision
        )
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

  range(request: RangeRequest.RangeRequest, entries = this.entries) {
    const { isReversed, keysOnly, limit = 10_000, range, sortBy = "key" } = request
    const within = entries.filter(({ key }) => isIn(key, range))
    const order = (one: Entry, other: Entry) =>
      sortBy === "key" || sortBy === "value"
        ? compare(one[sortBy], other[sortBy])
        : one[sortBy] - other[sortBy]
    const all = within
      .filter(({ revision: at }) => at >= (request.minRevision ?? at) && at <= (request.maxRevision ?? at))
      .filter(
        ({ createRevision: at }) =>
          at >= (request.minCreateRevision ?? at) && at <= (request.maxCreateRevision ?? at)
      )
      .toSorted((one, other) => (isReversed === true ? order(other, one) : order(one, other)))
    const more = limit > 0 && limit < all.length
    const taken = all.slice(0, limit)
    const last = taken.at(-1)?.key
    const rest =
      last === undefined
        ? range
        : isReversed === true
          ? { ...range, to: last }
          : { ...range, from: `${last}\0` }
    return {
      count: within.length,
      entries: keysOnly === true ? taken.map((entry) => ({ ...entry, value: new Uint8Array(0) })) : taken,
      more,
      next: (limit === 0 ? within.length > 0 : more && sortBy === "key") ? rest : null
    }
  }

  private txn(txn: TxnCommand.Txn, index: number): object {
    const before = this.entries
    const decide = (txn: TxnCommand.Txn): boolean => txn.if.every((comparison) => holds(before, comparison))
    const path = (txn: TxnCommand.Txn): ReadonlyArray<TxnCommand.Operation> =>
      (decide(txn) ? txn.then : txn.else).flatMap((operation) =>
        operation._tag === "Txn" ? path(operation) : [operation]
      )
    for (const operation of path(txn)) {
      const keeps = operation._tag === "Put" && (operation.value === null || operation.lease === "keep")
      if (keeps && this.find(operation.key) === undefined) return { _tag: "KeyNotFound", key: operation.key }
    }
    const run = (txn: TxnCommand.Txn): ReadonlyArray<Result> =>
      (decide(txn) ? txn.then : txn.else).map((operation): Result => {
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
            return { _tag: "Txn", succeeded: decide(operation), results: run(operation) }
        }
      })
    const succeeded = decide(txn)
    const results = run(txn)
    return { _tag: "Done", value: { revision: this.revision, succeeded, results } }
  }

  private find(key: string): Entry | undefined {
    return this.entries.find((entry) => entry.key === key)
  }

  private put(key: string, value: Uint8Array, lease: bigint | null, revision: number): void {
    const current = this.find(key)
    const createRevision = current?.createRevision ?? revision
    const entry = { key, value, revision, createRevision, version: (current?.version ?? 0) + 1, lease }
    const others = this.entries.filter((other) => other !== current)
    this.change(
      revision,
      [...others, entry].toSorted((one, other) => compare(one.key, other.key))
    )
  }

  private remove(range: Bounds, revision: number): ReadonlyArray<Entry> {
    const removed = this.entries.filter(({ key }) => isIn(key, range))
    if (removed.length > 0)
      this.change(
        revision,
        this.entries.filter(({ key }) => !isIn(key, range))
      )
    return removed
  }

  private change(revision: number, entries: ReadonlyArray<Entry>): void {
    if (this.revision === revision) this.states.pop()
    this.states.push({ revision, entries })
  }
}

const holds = (
  entries: ReadonlyArray<Entry>,
  { field, range, relation, to }: TxnCommand.Comparison
): boolean => {
  const found = entries.filter(({ key }) => isIn(key, range))
  if (field === "value") {
    const relations = found.map(({ value }) => compare(value, to))
    return found.length > 0 && relations.every((order) => isRelated(order, relation))
  }
  const numbers = found.length === 0 ? [0] : found.map((entry) => entry[field] ?? 0)
  return numbers.every((number) => isRelated(Number(number) - Number(to), relation))
}

const isRelated = (order: number, relation: TxnCommand.Comparison["relation"]): boolean =>
  ({ "=": order === 0, "!=": order !== 0, "<": order < 0, ">": order > 0 })[relation]

/** The machine's reply with entries in place of records, as the model returns it. */
export const readable = (reply: unknown): unknown => {
  if (Array.isArray(reply)) return reply.map(readable)
  if (typeof reply !== "object" || reply === null || reply instanceof Uint8Array) return reply
  const { records, ...others } = reply as { readonly records?: Uint8Array }
  const entries = records === undefined ? {} : { entries: entriesOf(records) }
  return Object.fromEntries(
    Object.entries({ ...others, ...entries }).map(([name, value]: readonly [string, unknown]) => [
      name,
      name === "previous"
        ? entriesOf(value as Uint8Array)
        : name === "results" || name === "value"
          ? readable(value)
          : value
    ])
  )
}

const entriesOf = (records: Uint8Array) =>
  RangeRequest.entriesOf(records).map((entry) => ({ ...entry, value: Uint8Array.from(entry.value) }))

/**
 * Requests for two keys at once: transactions, and reads of a range.
 *
 * Each write puts the same value to both keys, so they are one object for the checker. A request that sees
 * only one of two writes returns a text that no client wrote.
 */
import * as Txn from "@effect-raft/kv/Txn"
import { toTxnResult } from "@effect-raft/kv/unstable"
import * as Text from "./Text.ts"
import type { Entry } from "@effect-raft/kv/Kv"
import type { KvState } from "@effect-raft/kv/KvMachine"

/** The result of a read. */
export interface Found {
  readonly text: string
  readonly revision: number
}

/** The name of the two keys in a history. */
export const key = "x and y"

const range = { from: "x", to: "z" }

export const find = (state: KvState): Found | null =>
  foundIn(["x", "y"].flatMap((key) => state.get(key) ?? []))

const foundIn = (entries: ReadonlyArray<Entry>): Found | null => {
  const [entry] = entries
  if (entry === undefined) return null
  const texts = entries.map(({ value }) => Text.fromBytes(value))
  const isWhole = texts.length === 2 && texts[0] === texts[1]
  return { text: isWhole ? texts[0]! : `not the same: ${texts.join(", ")}`, revision: entry.revision }
}

/** Writes both keys, if they are as in `seen`. */
export const put = (value: Uint8Array, seen?: Found | null): Txn.NestedTxn =>
  Txn.txn({
    if:
      seen === undefined
        ? []
        : seen === null
          ? [Txn.isMissing(range)]
          : [Txn.hasRevision("x", seen.revision), Txn.hasRevision("y", seen.revision)],
    then: [Txn.put("x", value), Txn.put("y", value)]
  })

/** Deletes both keys. */
export const remove: Txn.NestedTxn = Txn.txn({ then: [Txn.delete(range)] })

/** Reads both keys with an entry of the log. */
export const read: Txn.NestedTxn = Txn.txn({ then: [Txn.range(range)] })

/**
 * What a transaction of this module does, for the checker. `texts` has the values of revisions that were
 * read.
 */
export const inputOf = (
  { if: [comparison], then: [operation] }: Txn.NestedTxn,
  texts: ReadonlyMap<number, string>
) => {
  if (operation?._tag === "Range") return { op: "get", key } as const
  if (operation?._tag !== "Put") return { op: "delete", key } as const
  const value = Text.fromBytes(operation.value!)
  if (comparison === undefined) return { op: "put", key, value } as const
  const expected = comparison.field === "revision" ? texts.get(comparison.to)! : null
  return { op: "cas", key, expected, value } as const
}

/** The result of a transaction of this module, for the checker. */
export const outputOf = (reply: unknown): string | boolean | null => {
  const { results, succeeded } = toTxnResult(reply as Parameters<typeof toTxnResult>[0])
  const [result] = results
  if (result === undefined || !("count" in result)) return succeeded
  return "entries" in result ? (foundIn(result.entries)?.text ?? null) : result.count > 0
}

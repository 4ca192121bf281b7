/**
 * The requests with which `KvWorkload` tests that transactions are atomic. They work on _the pair_, which is
 * the keys "x" and "y".
 *
 * Each write puts the same value to both keys, or deletes both. So the linearizability checker can treat the
 * pair as a single key of its model. If the store applies only half of a transaction, a read finds the keys
 * in different states. It then returns a text that no client has written, which the checker rejects.
 */
import * as Txn from "@effect-raft/kv/Txn"
import { toTxnResult } from "@effect-raft/kv/unstable"
import * as Text from "./Text.ts"
import type { Entry } from "@effect-raft/kv/Kv"
import type { KvState } from "@effect-raft/kv/KvMachine"

/** What a read of the pair, or of a single key, has found. A read returns `null` if there is nothing. */
export interface Found {
  /** The value, as text. */
  readonly text: string
  /** The log index of the write that stored the value. */
  readonly revision: number
}

/** The key that stands for the pair in the checker's model. The store has no such key. */
export const key = "x and y"

/** Covers "x" and "y", because the end of a range is exclusive. */
const range = { from: "x", to: "z" }

/** Reads the pair directly from a node's state. */
export const find = (state: KvState): Found | null =>
  combineEntries(["x", "y"].flatMap((storedKey) => state.get(storedKey) ?? []))

/** Turns the entries that were found for the two keys into one result. */
const combineEntries = (entries: ReadonlyArray<Entry>): Found | null => {
  const [first] = entries
  if (first === undefined) return null
  const texts = entries.map(({ value }) => Text.fromBytes(value))
  const isConsistent = texts.length === 2 && texts[0] === texts[1]
  return { text: isConsistent ? texts[0]! : `not the same: ${texts.join(", ")}`, revision: first.revision }
}

const putBoth = (value: Uint8Array) => [Txn.put("x", value), Txn.put("y", value)]

/** Writes both keys unconditionally. */
export const put = (value: Uint8Array): Txn.NestedTxn => Txn.txn({ if: [], then: putBoth(value) })

/**
 * Writes both keys if they are still as a read has found them. If it found nothing, both must still be
 * absent.
 */
export const compareAndSet = (found: Found | null, value: Uint8Array): Txn.NestedTxn => {
  const isUnchanged =
    found === null
      ? [Txn.isMissing(range)]
      : [Txn.hasRevision("x", found.revision), Txn.hasRevision("y", found.revision)]
  return Txn.txn({ if: isUnchanged, then: putBoth(value) })
}

/** Deletes both keys. */
export const remove: Txn.NestedTxn = Txn.txn({ then: [Txn.delete(range)] })

/** Reads both keys in a transaction. Unlike {@link find}, that is a command, and gets an entry in the log. */
export const readThroughLog: Txn.NestedTxn = Txn.txn({ then: [Txn.range(range)] })

/**
 * Translates one of the four transactions above into an input of the checker's model. The first operation and
 * the first comparison are enough to tell them apart. `textByRevision` has the value of each revision that a
 * client has read.
 */
export const toModelInput = (txn: Txn.NestedTxn, textByRevision: ReadonlyMap<number, string>) => {
  const [comparison] = txn.if
  const [operation] = txn.then
  if (operation?._tag === "Range") return { op: "get", key } as const
  if (operation?._tag !== "Put") return { op: "delete", key } as const
  const value = Text.fromBytes(operation.value!)
  if (comparison === undefined) return { op: "put", key, value } as const
  // The only other comparison is `isMissing`, for which the model expects `null`.
  const expected = comparison.field === "revision" ? textByRevision.get(comparison.to)! : null
  return { op: "cas", key, expected, value } as const
}

/**
 * Translates the reply to one of these transactions into an output of the checker's model. The shape of the
 * first result shows which transaction it was.
 */
export const toModelOutput = (reply: unknown): string | boolean | null => {
  const { results, succeeded } = toTxnResult(reply as Parameters<typeof toTxnResult>[0])
  const [result] = results
  // A put or a compare-and-set: whether it has written. If its comparison failed, there are no results.
  if (result === undefined || !("count" in result)) return succeeded
  // A read: the text that it has found.
  if ("entries" in result) return combineEntries(result.entries)?.text ?? null
  // A delete: whether the pair existed.
  return result.count > 0
}

/**
 * Reads a range directly from the state of a node, for servers that offer the key-value store through another
 * protocol, such as etcd's API. Applications use `Kv.range` instead.
 *
 * Such a server only passes the entries on, and may hold a hundred thousand of them for one response. As
 * objects, they would keep the garbage collector busy. So they stay _records_, their binary form
 * (`RecordFormat`), and the server decodes one small _part_ of them at a time.
 */
import * as Effect from "effect/Effect"
import type { KvError } from "../KvError.ts"
import type { KvState } from "../KvMachine.ts"
import type * as Arguments from "./Arguments.ts"
import * as Errors from "./Errors.ts"
import { toRequest } from "./TxnResults.ts"
import type { RangeResult } from "./TxnTypes.ts"
import * as RangeRequest from "./machine/RangeRequest.ts"
import type { Bounds } from "./store/KeyRange.ts"
import * as RecordFormat from "./store/RecordFormat.ts"

/** The options of `Kv.range`, except for the consistency, which is up to the caller's read of the state. */
export type Options = Omit<typeof Arguments.range.Type, "consistency">

/** The result of `Kv.range`, with its entries in parts. */
export interface Page extends Omit<RangeResult, "entries"> {
  readonly parts: ReadonlyArray<Part>
}

/** Consecutive entries that have not been decoded yet. Later writes do not change them. */
export interface Part {
  readonly entryCount: number
  /** The size of all its keys and values. */
  readonly bytes: number
  readonly decode: () => ReadonlyArray<RecordFormat.EntryWith<Uint8Array>>
}

/**
 * A part ends with the record that reaches either limit. It is so small that its decoded entries are usually
 * garbage before the next minor collection, which then has nothing to copy.
 */
const maxPartEntries = 512
const maxPartBytes = 256 * 1024

/**
 * Reads one page, with the limits and the errors of `Kv.range`. Call it inside `RaftNode.read`: it reads at
 * once, and the Effect only carries the outcome. It checks no permissions.
 */
export const read = (
  state: KvState,
  range: Bounds,
  { revision = state.revision, ...options }: Options
): Effect.Effect<Page, KvError> => {
  const request = toRequest(range, options)
  const problem = RangeRequest.validate(request)
  if (problem !== undefined) return Errors.invalidRequest(problem)
  const answer = state.range({ ...request, revision })
  if (answer instanceof Error) return Errors.fail(answer)
  if (answer._tag === "NoHistory") return Errors.noHistory(answer, revision)
  const { count, more, next, records } = answer
  return Effect.succeed({ revision: answer.revision, count, more, next, parts: split(records) })
}

const split = (records: Uint8Array): ReadonlyArray<Part> => {
  const view = new DataView(records.buffer, records.byteOffset, records.byteLength)
  const parts: Array<Part> = []
  let end = 0
  while (end < records.byteLength) {
    const start = end
    let entryCount = 0
    while (end < records.byteLength && entryCount < maxPartEntries && end - start < maxPartBytes) {
      end += RecordFormat.lengthOf(view, end)
      entryCount += 1
    }
    const part = records.subarray(start, end)
    parts.push({
      entryCount,
      bytes: part.byteLength - entryCount * RecordFormat.headerBytes,
      decode: () => RangeRequest.decodeRecords(part, RecordFormat.keyBytesOf)
    })
  }
  return parts
}

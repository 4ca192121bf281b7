/**
 * The HTTP requests with which the dashboard's key browser (`store.ts`) reads and changes the key-value
 * store. They keep no state. If one fails, its answer has a `problem` (see `request.ts`).
 *
 * A _revision_ is the log index of a write.
 */
import type { JsonEntry } from "@effect-raft/kv/KvHttp"
import type { HistoryResult, RangeResult } from "@effect-raft/kv/internal/http/RangeApi"
import { previewLength, toBytes, type Value } from "./kvValues.ts"
import * as Request from "./request.ts"

export type Range = typeof RangeResult.Type

export const pageSize = 50
/** Enough bytes for a preview, since a character takes at most four bytes in UTF-8. */
const maxPreviewBytes = 4 * previewLength

/** Where a page of the list begins: at a prefix, or at the `next` of the page before. */
export type PageStart = { readonly prefix: string } | NonNullable<Range["next"]>

/** Reads one page of keys, with truncated values. */
export const readList = (start: PageStart): Promise<Request.Answer<Range>> =>
  Request.get("/kv", { ...start, limit: `${pageSize}`, maxValueBytes: `${maxPreviewBytes}`, values: "text" })

/** Reads the changes of one key after a revision, as far as the node's change history still has them. */
export const readHistory = (
  name: string,
  afterRevision: number
): Promise<Request.Answer<typeof HistoryResult.Type>> =>
  Request.get("/history", { ...keyParameters("key", name), after: `${afterRevision}`, values: "text" })

/** Reads one key. `entry` is `undefined` if it does not exist. `options` are parameters of `GET /kv`. */
export const readKey = async (
  name: string,
  options: Readonly<Record<string, string>> = {}
): Promise<{ readonly entry: JsonEntry | undefined } | { readonly problem: string }> => {
  // If the key exists, it is the first of the keys that have it as their prefix.
  const answer = await Request.get<Range>("/kv", {
    ...keyParameters("prefix", name),
    limit: "1",
    values: "text",
    ...options
  })
  if ("problem" in answer) return answer
  return { entry: answer.result.entries.find((entry) => entry.key === name) }
}

/**
 * The query parameters that pass a key as `parameter`. A key that is not UTF-8 is sent as a JSON string,
 * which `keys=json` tells the server.
 */
const keyParameters = (parameter: string, name: string): Record<string, string> =>
  name.isWellFormed() ? { [parameter]: name } : { [parameter]: JSON.stringify(name), keys: "json" }

export type Change = Put | { readonly _tag: "Delete" }

export interface Put {
  readonly _tag: "Put"
  readonly value: Value
  /** The lease to attach the key to. */
  readonly lease: string | null
}

/** The revision that a key must have for a conditional change, or "absent" if the key must not exist. */
export type ExpectedRevision = number | "absent"

/** Writes or deletes a key. Without `expected`, the change is unconditional. */
export const sendChange = (
  name: string,
  change: Change,
  expected: ExpectedRevision | undefined
): Promise<Request.Answer<{ readonly revision: number }>> => {
  // The key is always sent as a JSON string, because some keys, such as "..", cannot be a segment of a path.
  const query = new URLSearchParams({ keys: "json" })
  if (expected === "absent") query.set("ifAbsent", "true")
  else if (expected !== undefined) query.set("ifMatch", `${expected}`)
  if (change._tag === "Put" && change.lease != null) query.set("lease", change.lease)
  const path = `/kv/${encodeURIComponent(JSON.stringify(name))}?${query.toString()}`
  return Request.writeValue(path, change._tag === "Put" ? toBytes(change.value) : undefined)
}

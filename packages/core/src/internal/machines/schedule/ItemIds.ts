/**
 * The ids of scheduled items: timers, jobs and crons. An id names the log entry that has added the item, and
 * has an _item number_, which distinguishes the items of that entry.
 *
 * Every node computes the ids itself while it applies the entry, so all releases must agree on them.
 */
import type { ApplyMeta } from "../model/ApplyMeta.ts"
import * as StateDigest from "../model/StateDigest.ts"

const encoder = new TextEncoder()

/**
 * The item number of an item that no handler has scheduled: a cron, the run of a cron, or a job's `onFailure`
 * command.
 */
export const systemItemNumber = 0

/**
 * Returns the item number for the next item that a handler schedules. Its low 32 bits are a hash of the name.
 * Its high bits count the earlier items of this command with the same hash, and `counts` keeps track of
 * those.
 *
 * A plain counter would not do, because a job uses its id as an idempotency key. When the log is replayed by
 * an edited handler, which now also cancels or schedules something else, the job must keep its id.
 */
export const nextItemNumber = (counts: Map<number, number>, name: string): number => {
  const hash = StateDigest.ofBytes(encoder.encode(name)) >>> 0
  const count = counts.get(hash) ?? 0
  counts.set(hash, count + 1)
  return count * 2 ** 32 + hash
}

/**
 * An item's id consists of the timestamp and index of the entry that has added it, and of its item number,
 * each in base 36. The index alone would not identify the entry, because a cluster that is restored from a
 * backup may use an index again.
 */
export const toItemId = (meta: Pick<ApplyMeta, "index" | "timestampMillis">, itemNumber: number): string =>
  [meta.timestampMillis, meta.index, itemNumber].map((part) => part.toString(36)).join("-")

/** The index of the entry that has added the item with this id. */
export const toEntryIndex = (id: string): number => Number.parseInt(id.split("-").at(-2) ?? "", 36)

/** The item number in an id. */
export const toItemNumber = (id: string): number => Number.parseInt(id.slice(id.lastIndexOf("-") + 1), 36)

/**
 * The final id of an item that an evaluated command has scheduled. The leader doesn't know the command's
 * index and timestamp during the evaluation, so they are filled in when the entry is applied.
 */
export const moveItemId = (id: string, entry: Pick<ApplyMeta, "index" | "timestampMillis">): string =>
  toItemId(entry, toItemNumber(id))

/**
 * The rules for the entries of crons. A cron is an item in the state "Cron". When it is due, an entry adds an ordinary item for
 * that run and moves the cron to its next time, so nothing that happens to a run can end the cron.
 *
 * No time fires twice, whichever releases lead in turn: a time fires only when the log's time has reached it, a firing only
 * moves a cron forward, and a cron that is added or changed only gets a time that the log has not reached.
 */
import type { ApplyMeta } from "../model/ApplyMeta.ts"
import { makeItem } from "./Item.ts"
import { cronKeyPrefix, toItemId } from "./Planner.ts"
import type { ScheduleEntry } from "./ScheduleEntry.ts"
import type { ScheduleTable } from "./ScheduleTable.ts"

type Entry<Tag> = Extract<ScheduleEntry, { readonly _tag: Tag }>
type Meta = Pick<ApplyMeta, "index" | "timestampMillis">

/** Adds or changes a cron. Returns whether the entry has had an effect. */
export const set = (table: ScheduleTable, entry: Entry<"SetCron">, meta: Meta): boolean => {
  const { kind, label, name, nextMillis, payload, text } = entry
  if (nextMillis <= meta.timestampMillis) return false
  const key = cronKeyPrefix + label
  const recorded = table.withKey(key)
  // A time that was missed during the deployment still fires.
  const isOverdue = recorded !== undefined && recorded.dueMillis <= meta.timestampMillis
  const dueMillis = isOverdue ? recorded.dueMillis : nextMillis
  const id = toItemId(meta, 0)
  table.add(
    makeItem({ id, key, name, kind, payload, dueMillis, state: "Cron", cron: text, isCancellable: false })
  )
  return true
}

/** Adds the run for a due time, whatever the quota. Returns whether the entry has had an effect. */
export const fire = (table: ScheduleTable, entry: Entry<"FireCron">, meta: Meta): boolean => {
  const cron = table.get(entry.id)
  if (cron?.dueMillis !== entry.dueMillis || meta.timestampMillis < cron.dueMillis) return false
  const { kind, name, payload } = cron
  table.put({ ...cron, dueMillis: entry.nextMillis })
  table.add(makeItem({ id: toItemId(meta, 0), name, kind, payload, dueMillis: meta.timestampMillis }))
  return true
}

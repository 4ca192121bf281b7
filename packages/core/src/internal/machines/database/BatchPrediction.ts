/**
 * Predicts what a replica's tables will be once the commands of a batch are applied. The leader evaluates a
 * batch of SQL commands (runs their handlers) before any of them is in the log (see `Batch`). So the
 * replica's schedule, sessions and idempotency keys don't yet show the earlier commands of the same batch.
 *
 * Nothing here changes replicated state. If an entry turns out to be stale (evaluated on another state), its
 * command is evaluated again.
 */
import type { ApplyMeta } from "../model/ApplyMeta.ts"
import type { Envelope } from "../model/Envelope.ts"
import { toCall, toId } from "../model/IdempotencyKey.ts"
import { toSessionKey } from "../model/SessionHeader.ts"
import { type Item, sizeOf } from "../schedule/Item.ts"
import type { PlannedTable } from "../schedule/Planner.ts"
import type { ScheduleTable } from "../schedule/ScheduleTable.ts"
import { type Candidate, decideWhetherToRun, type Tables } from "../sessions/RunDecision.ts"
import type { DatabaseReplica } from "./DatabaseReplica.ts"

/**
 * Returns a function that predicts whether a command will run when its entry is applied. It won't if it is a
 * duplicate, for example, or if its timer has been cancelled. Call the function once for each command of a
 * batch, in order.
 *
 * A command that will not run must not be evaluated. The later commands of the batch would see its writes,
 * and so they would all be stale. The real decision is made when the entry is applied, so a wrong prediction
 * only costs another evaluation.
 */
export const makeRunPrediction = (
  { keys, sessions }: DatabaseReplica,
  schedule: PlannedSchedule,
  clock: ApplyMeta
) => {
  /**
   * The retry ids of the commands that will run in this batch. The replica's tables don't have them yet.
   */
  const seen = new Set<string>()
  const tables: Tables = {
    schedule,
    keys,
    sessions: {
      findAnswer: (session, at) => {
        const answer = sessions.findAnswer(session, at)
        // A session that is full now may have room by then, because commands in this batch may acknowledge
        // its replies.
        return answer?._tag === "Full" ? undefined : answer
      }
    },
    // A duplicate of an earlier command in this batch is not evaluated either.
    isStale: (command) => toRetryIds(command).some((id) => seen.has(id))
  }
  return (command: Candidate): boolean => {
    if (decideWhetherToRun(tables, command, clock)._tag !== "Run") return false
    // A timer leaves the schedule when it fires.
    if (command.timerId !== undefined) schedule.remove(schedule.get(command.timerId)!)
    for (const id of toRetryIds(command)) seen.add(id)
    return true
  }
}

/**
 * The ids that all attempts of a command share: its number in its session, and its idempotency key.
 */
const toRetryIds = ({ caller, key, session }: Envelope): ReadonlyArray<string> => [
  ...(session === undefined ? [] : [toSessionKey(session)]),
  ...(key === undefined ? [] : [toId(toCall(key, caller))])
]

/**
 * The schedule as it will be after the commands of the batch that have been evaluated so far. It is an
 * overlay, and leaves the replicated table unchanged.
 */
export class PlannedSchedule implements PlannedTable {
  private readonly table: ScheduleTable
  /**
   * The items with a key that this batch has added. Later commands can find an added item only by its key.
   */
  private readonly addedByKey = new Map<string, Item>()
  /**
   * The ids of the table's items that this batch has removed. An added item is never listed here, because it
   * gets its final id only when its entry is applied.
   */
  private readonly removed = new Set<string>()
  bytes: number

  constructor(table: ScheduleTable) {
    this.table = table
    this.bytes = table.bytes
  }

  get(id: string): Item | undefined {
    return this.unlessRemoved(this.table.get(id))
  }

  withKey(key: string): Item | undefined {
    return this.addedByKey.get(key) ?? this.unlessRemoved(this.table.withKey(key))
  }

  add(item: Item): void {
    if (item.key !== undefined) {
      this.cancel(item.key)
      this.addedByKey.set(item.key, item)
    }
    this.bytes += sizeOf(item)
  }

  cancel(key: string): void {
    const item = this.withKey(key)
    if (item !== undefined) this.remove(item)
  }

  remove(item: Item): void {
    if (item.key !== undefined && this.addedByKey.has(item.key)) this.addedByKey.delete(item.key)
    else this.removed.add(item.id)
    this.bytes -= sizeOf(item)
  }

  private unlessRemoved(item: Item | undefined): Item | undefined {
    return item !== undefined && this.removed.has(item.id) ? undefined : item
  }
}

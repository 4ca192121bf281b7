/**
 * Checks that a scheduled command runs exactly once and never early, and that a cancelled or replaced one
 * does not run.
 *
 * The model is built from the calls that handlers make to `meta`, not from a node's table. It predicts for
 * each `Fire` entry whether it finds its item, and every node must agree, also one that was restored from a
 * snapshot.
 */
import type { NodeId } from "@effect-raft/core/Identity"
import type { LogEntry } from "@effect-raft/core/LogEntry"
import type { ApplyMeta, CommandMeta, ScheduleOptions } from "@effect-raft/core/StateMachine"
import {
  EntryResult,
  type EvaluatedCommand,
  intercept,
  Kind,
  type Machine,
  MissingReply,
  moveItemId,
  nextItemNumber,
  type RaftTrace,
  ScheduleEntry,
  toItemId,
  Versions
} from "@effect-raft/core/unstable"
import * as DateTime from "effect/DateTime"
import * as Duration from "effect/Duration"
import type * as Coverage from "./Coverage.ts"

interface Item {
  readonly id: string
  readonly name: string
  readonly isJob: boolean
  readonly isCancellable: boolean
  readonly dueMillis: number
  /** Begins with the id of its machine. */
  readonly key: string | undefined
}

/** How far the timers or jobs of one name have got, at best. A timer that has fired counts as "Succeeded". */
export type Progress = "Scheduled" | "Failed" | "Succeeded"

/** What each kind of entry that ends an attempt says about that attempt. */
const progressAfter: Readonly<Record<string, Progress>> = {
  Fire: "Succeeded",
  Done: "Succeeded",
  AttemptFailed: "Failed",
  Failed: "Failed"
}

export class ScheduleCheck {
  private readonly pending = new Map<string, Item>()
  private readonly failed = new Map<string, Item>()
  private readonly byKey = new Map<string, Item>()
  /** What each cron runs, by its id, and the last time for which it has fired. */
  private readonly crons = new Map<string, Pick<Item, "name" | "isJob"> & { firedMillis: number }>()
  /** Whether the `Fire` entry at an index finds its item. */
  private readonly expected = new Map<number, boolean>()
  /** The last entry that any node has applied. */
  private last = { index: 0, timestampMillis: 0 }
  /** The new items and the cancelled keys of the command after it. */
  private steps: Array<Item | string> = []
  private readonly names = new Map<LogEntry["machine"], string>()
  private readonly counters: Coverage.Counters
  private readonly onWrong: (what: string) => void
  /** The progress of the timers or jobs of each name. Several runs may share it. */
  private readonly progress: Map<string, Progress>

  constructor(counters: Coverage.Counters, onWrong: (what: string) => void, progress: Map<string, Progress>) {
    this.progress = progress
    this.counters = counters
    this.onWrong = onWrong
  }

  /** The machine, whose calls to `meta` are recorded when a command is applied for the first time. */
  readonly around = (machine: Machine): Machine => {
    this.names.set(machine.id, machine.name)
    return intercept(machine, ({ execute }) => ({
      execute: (command, meta) => {
        if (meta.index <= this.last.index) return execute(command, meta)
        const steps = machine.isDatabase
          ? readSteps(machine, command as EvaluatedCommand.EvaluatedCommand, meta)
          : []
        try {
          const result = execute(command, record(machine, meta as CommandMeta, steps))
          if (!result.isError) this.steps = steps
          return result
        } catch (cause) {
          if (cause instanceof MissingReply) this.steps = steps
          throw cause
        }
      }
    }))
  }

  readonly makeTracer = (nodeId: NodeId): RaftTrace.RaftTracer => ({
    onApplied: (entry, reply) => {
      const applied = EntryResult.fromReply(reply)
      // A stale entry leaves its item in the schedule.
      if (applied._tag === "Stale") return
      if (entry.index > this.last.index) this.apply(entry, applied)
      if (!this.expected.has(entry.index) || this.expected.get(entry.index) === (applied._tag !== "Ignored"))
        return
      const what = `the scheduled item ${ScheduleEntry.readId(entry.payload)} at index ${entry.index}`
      this.onWrong(
        applied._tag === "Ignored"
          ? `${nodeId} did not run ${what}, which is due`
          : `${nodeId} ran ${what}, which has already run, was cancelled, or is not due`
      )
    }
  })

  /** Returns a function that names a command which is due now, and has still not run when it is called. */
  watchDue(): () => string | undefined {
    const due = Array.from(this.pending.values()).filter(
      ({ dueMillis, isJob }) => !isJob && dueMillis <= this.last.timestampMillis
    )
    return () => due.find(({ id }) => this.pending.has(id))?.name
  }

  private apply(entry: LogEntry, applied: EntryResult.EntryResult): void {
    this.last = entry
    if (entry.kind === Kind.Schedule) this.applySchedule(entry, applied)
    if (this.steps.length === 0) return
    for (const step of this.steps.splice(0)) {
      const key = typeof step === "string" ? step : step.key
      if (key !== undefined) this.remove(this.byKey.get(key))
      if (typeof step === "string") continue
      this.pending.set(step.id, step)
      this.note(entry, step, "Scheduled")
      if (key !== undefined) this.byKey.set(key, step)
    }
  }

  /**
   * Only a `Fire` is predicted. Whether another entry has had an effect is taken from the first node that
   * applies it.
   */
  private applySchedule(logEntry: LogEntry, applied: EntryResult.EntryResult): void {
    const entry = ScheduleEntry.decode(logEntry.payload)
    if (entry._tag === "SetCron") {
      const cron = { name: entry.name, isJob: entry.kind === "Job", firedMillis: -Infinity }
      this.crons.set(toItemId(logEntry, 0), cron)
      this.note(logEntry, cron, "Scheduled")
    }
    if (!("id" in entry)) return
    const item = this.pending.get(entry.id)
    const dueMillis = logEntry.timestampMillis
    const reached = progressAfter[entry._tag]
    if (item !== undefined && reached !== undefined) this.note(logEntry, item, reached)
    if (entry._tag === "Fire") this.expected.set(logEntry.index, this.fire(item, dueMillis, applied))
    else if (applied._tag === "Ignored") this.counters.firingsSuppressed += 1
    else if (entry._tag === "FireCron") this.fireCron(entry, logEntry)
    else if (entry._tag === "Done" || entry._tag === "Cancel") {
      this.remove(item)
      if (entry._tag === "Done") this.counters.jobsDone += 1
    } else if (entry._tag === "Retry") this.steps.push({ ...this.failed.get(entry.id)!, dueMillis })
    else if (entry._tag === "Failed" && item !== undefined) {
      this.remove(item)
      this.failed.set(item.id, item)
      if (entry.onFailure !== undefined) this.addDueItem(logEntry, entry.onFailure.name, false)
    }
  }

  private note(
    { machine }: LogEntry,
    { isJob, name }: Pick<Item, "isJob" | "name">,
    reached: Progress
  ): void {
    const item = `The ${isJob ? "job" : "timer"} ${name} of ${this.names.get(machine)}`
    const best = this.progress.get(item) ?? "Scheduled"
    if (best === "Scheduled" || reached === "Succeeded") this.progress.set(item, reached)
  }

  private addDueItem(entry: LogEntry, name: string, isJob: boolean): void {
    const dueMillis = entry.timestampMillis
    this.steps.push({ id: toItemId(entry, 0), name, isJob, isCancellable: true, dueMillis, key: undefined })
  }

  private fireCron({ dueMillis, id }: Pick<Item, "id" | "dueMillis">, entry: LogEntry): void {
    const cron = this.crons.get(id)!
    if (dueMillis <= cron.firedMillis || entry.timestampMillis < dueMillis)
      this.onWrong(`the cron of ${cron.name} fired twice or early at index ${entry.index}`)
    cron.firedMillis = dueMillis
    this.addDueItem(entry, cron.name, cron.isJob)
  }

  private fire(item: Item | undefined, timestampMillis: number, applied: EntryResult.EntryResult): boolean {
    if (item === undefined || timestampMillis < item.dueMillis) {
      this.counters.firingsSuppressed += 1
      return false
    }
    this.remove(item)
    this.counters.timersFired += 1
    if (applied._tag === "CommandFailed" && !applied.isApplied) {
      if (item.isCancellable) this.failed.set(item.id, item)
      else this.steps.push({ ...item, dueMillis: timestampMillis + 1000 })
    }
    return true
  }

  private remove(item: Item | undefined): void {
    if (item === undefined) return
    this.pending.delete(item.id)
    if (item.key !== undefined) this.byKey.delete(item.key)
  }
}

/** The handler of an evaluated command has made its calls on the leader, and its entry lists them. */
const readSteps = (
  machine: Machine,
  { steps }: EvaluatedCommand.EvaluatedCommand,
  meta: ApplyMeta
): Array<Item | string> =>
  steps.map((step) =>
    typeof step === "string"
      ? `${machine.id}/${step}`
      : {
          ...step,
          id: moveItemId(step.id, meta),
          isJob: step.kind === "Job",
          key: step.key === undefined ? undefined : `${machine.id}/${step.key}`
        }
  )

const toDueMillis = ({ after = 0, at }: ScheduleOptions, nowMillis: number): number => {
  if (at === undefined) return nowMillis + Math.ceil(Duration.toMillis(after))
  return DateTime.isDateTime(at) ? DateTime.toEpochMillis(at) : Number(at)
}

/** Each call goes to the node first, which throws if it is invalid. */
const record = (
  machine: Machine,
  meta: CommandMeta,
  steps: Array<Item | string>,
  counts = new Map<number, number>()
): CommandMeta => ({
  ...meta,
  schedule: (name, payload, options) => {
    meta.schedule(name, payload, options)
    steps.push({
      id: toItemId(meta, nextItemNumber(counts, name)),
      name,
      isCancellable: options?.cancellable ?? true,
      isJob: Versions.at(machine, meta.machineVersion).encodeItem(name, payload).isJob,
      dueMillis: Math.ceil(toDueMillis(options ?? {}, meta.timestampMillis)),
      key: options?.key === undefined ? undefined : `${machine.id}/${options.key}`
    })
  },
  cancel: (key) => {
    meta.cancel(key)
    steps.push(`${machine.id}/${key}`)
  }
})

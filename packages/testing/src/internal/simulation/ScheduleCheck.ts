/**
 * Checks the schedules of the state machines in a `Simulation`: a timer fires exactly once and never early,
 * and one that was cancelled or replaced does not fire. A cron fires at most once for each of its times, and
 * never early. A violation is reported to `onWrong`.
 *
 * The check keeps a model of the _scheduled items_, which are timers and jobs. It builds that model from the
 * calls that handlers make to `meta.schedule` and `meta.cancel`, and not from a node's own table, which is
 * what it tests. The first node that applies an entry advances the model. For a `Fire` entry, with which the
 * leader runs a timer, the model predicts whether the timer runs or the entry is ignored. Every node must
 * agree, including one that was restored from a snapshot.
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
  /**
   * The key by which a handler can cancel or replace the item. It is prefixed with the id of the state
   * machine.
   */
  readonly key: string | undefined
}

/** A change to the schedule. The key of a `Cancel` is prefixed like that of an item. */
type Change =
  | { readonly _tag: "Add"; readonly item: Item }
  | { readonly _tag: "Cancel"; readonly key: string }

const toAdd = (item: Item): Change => ({ _tag: "Add", item })

const toCancel = (machine: Machine, key: string): Change => ({ _tag: "Cancel", key: prefixKey(machine, key) })

/** What a cron adds each time that it fires, and the latest due time for which it has fired, if any. */
interface Cron extends Pick<Item, "name" | "isJob"> {
  firedMillis: number | undefined
}

/** An entry about one item or cron. */
type ItemEntry = Extract<ReturnType<typeof ScheduleEntry.decode>, { readonly id: unknown }>

/** How long after a failure a timer that cannot be cancelled is due again, as in `ScheduleRules.ts`. */
const timerRetryMillis = 1_000

/** The furthest that any timer or job of one name has got. A timer that has fired counts as "Succeeded". */
export type Progress = "Scheduled" | "Failed" | "Succeeded"

/** What each kind of entry that ends an attempt says about that attempt. */
const progressAfter: Readonly<Record<string, Progress>> = {
  Fire: "Succeeded",
  Done: "Succeeded",
  AttemptFailed: "Failed",
  Failed: "Failed"
}

export class ScheduleCheck {
  /** The items that have yet to run, by their id. */
  private readonly pending = new Map<string, Item>()
  /** The items that have failed for good, by their id. An operator's `Retry` makes one pending again. */
  private readonly failed = new Map<string, Item>()
  /** The pending items that have a key. */
  private readonly byKey = new Map<string, Item>()
  /** The crons, by their id. */
  private readonly crons = new Map<string, Cron>()
  /** For the index of each `Fire` entry, whether the model says that it runs its timer. */
  private readonly shouldRunAt = new Map<number, boolean>()
  /** The latest entry that any node has applied. The model is up to date with this entry. */
  private lastApplied = { index: 0, timestampMillis: 0 }
  /**
   * The changes that the entry after `lastApplied` makes. They are collected while a node applies that entry,
   * and `advanceModel` then carries them out.
   */
  private changes: Array<Change> = []
  private readonly machineNames = new Map<LogEntry["machine"], string>()
  private readonly counters: Coverage.Counters
  private readonly onWrong: (what: string) => void
  /**
   * The progress of the timers or jobs of each name, by a description such as "The job Send of Mailer".
   * Several runs may share this map.
   */
  private readonly progress: Map<string, Progress>

  constructor(counters: Coverage.Counters, onWrong: (what: string) => void, progress: Map<string, Progress>) {
    this.progress = progress
    this.counters = counters
    this.onWrong = onWrong
  }

  /**
   * Wraps a state machine, so that a command's changes to the schedule are recorded when the first node
   * applies it. As on a node, they are discarded if the handler returns an error or throws.
   */
  readonly around = (machine: Machine): Machine => {
    this.machineNames.set(machine.id, machine.name)
    return intercept(machine, ({ execute }) => ({
      execute: (command, meta) => {
        if (meta.index <= this.lastApplied.index) return execute(command, meta)
        const changes = machine.isDatabase
          ? readLoggedChanges(machine, command as EvaluatedCommand.EvaluatedCommand, meta)
          : []
        try {
          const result = execute(command, withRecording(machine, meta as CommandMeta, changes))
          if (!result.isError) this.changes = changes
          return result
        } catch (cause) {
          // With this error, the handler has finished and only its result is invalid, so its changes are
          // kept.
          if (cause instanceof MissingReply) this.changes = changes
          throw cause
        }
      }
    }))
  }

  /** Returns the tracer for a node, which advances the model and compares the node's results with it. */
  readonly makeTracer = (nodeId: NodeId): RaftTrace.RaftTracer => ({
    onApplied: (entry, reply) => {
      const result = EntryResult.fromReply(reply)
      // A stale entry has no effect, because the leader ran its SQL handler on a different state. If it was
      // to fire a timer, that timer stays in the schedule.
      if (result._tag === "Stale") return
      if (entry.index > this.lastApplied.index) this.advanceModel(entry, result)

      const shouldRun = this.shouldRunAt.get(entry.index)
      const hasRun = result._tag !== "Ignored"
      if (shouldRun === undefined || shouldRun === hasRun) return
      const what = `the scheduled item ${ScheduleEntry.readId(entry.payload)} at index ${entry.index}`
      this.onWrong(
        hasRun
          ? `${nodeId} ran ${what}, which has already run, was cancelled, or is not due`
          : `${nodeId} did not run ${what}, which is due`
      )
    }
  })

  /**
   * Notes which timers are due now, by the log's time. Returns a function that gives the name of one of them
   * that is still pending, or `undefined` once none is.
   */
  watchDue(): () => string | undefined {
    const due = Array.from(this.pending.values()).filter(
      ({ dueMillis, isJob }) => !isJob && dueMillis <= this.lastApplied.timestampMillis
    )
    return () => due.find(({ id }) => this.pending.has(id))?.name
  }

  /**
   * Applies an entry to the model. A `Fire` must remove its timer before the changes are carried out, because
   * the timer's handler may cancel or reuse the timer's own key.
   */
  private advanceModel(entry: LogEntry, result: EntryResult.EntryResult): void {
    this.lastApplied = entry
    if (entry.kind === Kind.Schedule) this.applyScheduleEntry(entry, result)
    this.carryOutChanges(entry)
  }

  private carryOutChanges(entry: LogEntry): void {
    for (const change of this.changes) {
      if (change._tag === "Cancel") this.remove(this.byKey.get(change.key))
      else this.add(entry, change.item)
    }
    this.changes.length = 0
  }

  private applyScheduleEntry(logEntry: LogEntry, result: EntryResult.EntryResult): void {
    const entry = ScheduleEntry.decode(logEntry.payload)
    if (entry._tag === "SetCron") {
      const cron = { name: entry.name, isJob: entry.kind === "Job", firedMillis: undefined }
      this.crons.set(toItemId(logEntry, 0), cron)
      this.noteProgress(logEntry, cron, "Scheduled")
    }
    if ("id" in entry) this.applyItemEntry(entry, logEntry, result)
  }

  /**
   * Only the effect of a `Fire` is predicted. For any other entry about an item, the model believes the first
   * node about whether the entry was ignored.
   */
  private applyItemEntry(entry: ItemEntry, logEntry: LogEntry, result: EntryResult.EntryResult): void {
    const item = this.pending.get(entry.id)
    const reached = progressAfter[entry._tag]
    if (item !== undefined && reached !== undefined) this.noteProgress(logEntry, item, reached)

    if (entry._tag === "Fire") {
      const shouldRun = this.fireTimer(item, logEntry.timestampMillis, result)
      this.shouldRunAt.set(logEntry.index, shouldRun)
      return
    }
    if (result._tag === "Ignored") {
      this.counters.firingsSuppressed += 1
      return
    }
    switch (entry._tag) {
      case "FireCron":
        this.fireCron(entry, logEntry)
        return
      case "Done":
        this.remove(item)
        this.counters.jobsDone += 1
        return
      case "Cancel":
        this.remove(item)
        return
      case "Retry":
        this.changes.push(toAdd({ ...this.failed.get(entry.id)!, dueMillis: logEntry.timestampMillis }))
        return
      case "Failed":
        if (item === undefined) return
        this.remove(item)
        this.failed.set(item.id, item)
        if (entry.onFailure !== undefined)
          this.addDueItem(logEntry, { name: entry.onFailure.name, isJob: false })
        return
      default:
        // The other entries concern attempts and their errors, which the model does not track.
        return
    }
  }

  /** Raises the progress for the item's name, in the order "Scheduled", "Failed", "Succeeded". */
  private noteProgress(
    { machine }: LogEntry,
    { isJob, name }: Pick<Item, "isJob" | "name">,
    reached: Progress
  ): void {
    const description = `The ${isJob ? "job" : "timer"} ${name} of ${this.machineNames.get(machine)}`
    const best = this.progress.get(description) ?? "Scheduled"
    if (best === "Scheduled" || reached === "Succeeded") this.progress.set(description, reached)
  }

  /**
   * Adds to `changes` an item that no handler has scheduled, and that is due at once. Its item number is 0.
   */
  private addDueItem(entry: LogEntry, { isJob, name }: Pick<Item, "isJob" | "name">): void {
    const dueMillis = entry.timestampMillis
    this.changes.push(
      toAdd({ id: toItemId(entry, 0), name, isJob, isCancellable: true, dueMillis, key: undefined })
    )
  }

  private fireCron({ dueMillis, id }: Pick<Item, "id" | "dueMillis">, entry: LogEntry): void {
    const cron = this.crons.get(id)!
    const isRepeated = cron.firedMillis !== undefined && dueMillis <= cron.firedMillis
    const isEarly = entry.timestampMillis < dueMillis
    if (isRepeated || isEarly)
      this.onWrong(`the cron of ${cron.name} fired twice or early at index ${entry.index}`)
    cron.firedMillis = dueMillis
    this.addDueItem(entry, cron)
  }

  /** Applies a `Fire` to the model, and returns whether it runs its timer, which must be pending and due. */
  private fireTimer(
    item: Item | undefined,
    timestampMillis: number,
    result: EntryResult.EntryResult
  ): boolean {
    if (item === undefined || timestampMillis < item.dueMillis) {
      this.counters.firingsSuppressed += 1
      return false
    }
    this.remove(item)
    this.counters.timersFired += 1
    if (result._tag === "CommandFailed" && !result.isApplied) {
      // The handler has failed without an effect. A timer that cannot be cancelled is repeated until it
      // succeeds.
      if (item.isCancellable) this.failed.set(item.id, item)
      else this.changes.push(toAdd({ ...item, dueMillis: timestampMillis + timerRetryMillis }))
    }
    return true
  }

  /** Makes an item pending. It replaces an earlier item with the same key. */
  private add(entry: LogEntry, item: Item): void {
    if (item.key !== undefined) {
      this.remove(this.byKey.get(item.key))
      this.byKey.set(item.key, item)
    }
    this.pending.set(item.id, item)
    this.noteProgress(entry, item, "Scheduled")
  }

  private remove(item: Item | undefined): void {
    if (item === undefined) return
    this.pending.delete(item.id)
    if (item.key !== undefined) this.byKey.delete(item.key)
  }
}

/** Each state machine has its own keys, but the model has one table for all of them. */
const prefixKey = (machine: Machine, key: string): string => `${machine.id}/${key}`

/**
 * The changes of a SQL machine's command. Its handler does not run when the entry is applied. It has run
 * earlier, in the leader's evaluation, and the entry lists its changes to the schedule.
 */
const readLoggedChanges = (
  machine: Machine,
  { steps }: EvaluatedCommand.EvaluatedCommand,
  meta: ApplyMeta
): Array<Change> =>
  steps.map((step) => {
    if (typeof step === "string") return toCancel(machine, step)
    return toAdd({
      ...step,
      id: moveItemId(step.id, meta),
      isJob: step.kind === "Job",
      key: step.key === undefined ? undefined : prefixKey(machine, step.key)
    })
  })

const toDueMillis = ({ after = 0, at }: ScheduleOptions, nowMillis: number): number => {
  if (at === undefined) return nowMillis + Math.ceil(Duration.toMillis(after))
  return DateTime.isDateTime(at) ? DateTime.toEpochMillis(at) : Number(at)
}

/**
 * Wraps the `meta` of one command, so that its handler's calls to the schedule are appended to `changes`.
 * Each call goes to the node first, which throws if it is invalid, so an invalid call is not recorded.
 */
const withRecording = (machine: Machine, meta: CommandMeta, changes: Array<Change>): CommandMeta => {
  const itemCounts = new Map<number, number>()
  return {
    ...meta,
    schedule: (name, payload, options) => {
      meta.schedule(name, payload, options)
      const item: Item = {
        id: toItemId(meta, nextItemNumber(itemCounts, name)),
        name,
        isCancellable: options?.cancellable ?? true,
        isJob: Versions.at(machine, meta.machineVersion).encodeItem(name, payload).isJob,
        dueMillis: Math.ceil(toDueMillis(options ?? {}, meta.timestampMillis)),
        key: options?.key === undefined ? undefined : prefixKey(machine, options.key)
      }
      changes.push(toAdd(item))
    },
    cancel: (key) => {
      meta.cancel(key)
      changes.push(toCancel(machine, key))
    }
  }
}

/**
 * Checks that a scheduled command runs exactly once and never early, and that a cancelled or replaced one does not run.
 *
 * The model is built from the calls that handlers make to `meta`, not from a node's table. It predicts for each `Schedule`
 * entry whether it finds its item, and every node must agree, also one that was restored from a snapshot.
 */
import type { NodeId } from "@effect-raft/core/Identity"
import type { LogEntry } from "@effect-raft/core/LogEntry"
import type { ApplyMeta, CommandMeta } from "@effect-raft/core/StateMachine"
import {
  type Machine,
  type EvaluatedCommand,
  moveItemId,
  nextItemNumber,
  stale,
  MissingReply,
  type RaftTrace,
  ScheduleEntry,
  toItemId,
  intercept,
  Versions
} from "@effect-raft/core/unstable"
import * as Duration from "effect/Duration"
import type * as Coverage from "./Coverage.ts"

interface Item {
  readonly id: string
  readonly name: string
  readonly isJob: boolean
  readonly dueMillis: number
  /** Begins with the id of its machine. */
  readonly key: string | undefined
}

export class ScheduleCheck {
  private readonly pending = new Map<string, Item>()
  private readonly byKey = new Map<string, Item>()
  /** Whether the `Schedule` entry at an index finds its item. */
  private readonly expected = new Map<number, boolean>()
  /** The last entry that any node has applied. */
  private last = { index: 0, timestampMillis: 0 }
  /** The new items and the cancelled keys of the command after it. */
  private steps: Array<Item | string> = []
  private readonly counters: Coverage.Counters
  private readonly onWrong: (what: string) => void

  constructor(counters: Coverage.Counters, onWrong: (what: string) => void) {
    this.counters = counters
    this.onWrong = onWrong
  }

  /** The machine, whose calls to `meta` are recorded when a command is applied for the first time. */
  readonly around = (machine: Machine): Machine =>
    intercept(machine, ({ execute }) => ({
      execute: (command, meta) => {
        if (meta.index <= this.last.index) return execute(command, meta)
        const steps =
          machine.kind === "Disk"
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

  readonly makeTracer = (nodeId: NodeId): RaftTrace.RaftTracer => ({
    onApplied: (entry, reply) => {
      // A stale entry leaves its item in the schedule.
      if (reply === stale) return
      if (entry.index > this.last.index) this.apply(entry)
      if (entry.kind !== "Schedule" || this.expected.get(entry.index) === (reply !== undefined)) return
      const what = `the scheduled item ${ScheduleEntry.decode(entry.payload).id} at index ${entry.index}`
      this.onWrong(
        reply === undefined
          ? `${nodeId} does not run ${what}, which is due`
          : `${nodeId} runs ${what}, which has run before, was cancelled, or is not due`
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

  private apply(entry: LogEntry): void {
    this.last = entry
    if (entry.kind === "Schedule") this.expected.set(entry.index, this.fire(entry))
    if (this.steps.length === 0) return
    for (const step of this.steps.splice(0)) {
      const key = typeof step === "string" ? step : step.key
      if (key !== undefined) this.remove(this.byKey.get(key))
      if (typeof step === "string") continue
      this.pending.set(step.id, step)
      if (key !== undefined) this.byKey.set(key, step)
    }
  }

  private fire({ payload, timestampMillis }: LogEntry): boolean {
    const { command, id } = ScheduleEntry.decode(payload)
    const item = this.pending.get(id)
    if (item === undefined || (command !== undefined && timestampMillis < item.dueMillis)) {
      this.counters.firingsSuppressed += 1
      return false
    }
    this.remove(item)
    this.counters[item.isJob ? "jobsDone" : "timersFired"] += 1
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
      isJob: Versions.at(machine, meta.machineVersion).encodeItem(name, payload).isJob,
      dueMillis: meta.timestampMillis + Math.ceil(Duration.toMillis(options?.after ?? 0)),
      key: options?.key === undefined ? undefined : `${machine.id}/${options.key}`
    })
  },
  cancel: (key) => {
    meta.cancel(key)
    steps.push(`${machine.id}/${key}`)
  }
})

/**
 * Fires the schedule of one state machine while this node leads.
 *
 * For a command that is due, the leader proposes an entry that removes the item and applies the command. A second such
 * entry, for example by the next leader, finds no item, so the command runs exactly once. For a job the leader first runs the
 * handler, and proposes the removal when that has succeeded. A leader may fail in between, so a job runs at least once.
 */
import * as Cause from "effect/Cause"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as FiberSet from "effect/FiberSet"
import * as Result from "effect/Result"
import * as Schedule from "effect/Schedule"
import type * as Scope from "effect/Scope"
import * as Semaphore from "effect/Semaphore"
import * as Stream from "effect/Stream"
import * as SubscriptionRef from "effect/SubscriptionRef"
import { messageOf } from "../../RaftError.ts"
import type { Outcome, ProposingNode } from "../calls/Proposals.ts"
import type { ReadingNode } from "../calls/Reads.ts"
import * as Timestamps from "../consensus/Timestamps.ts"
import * as ErrorText from "../model/ErrorText.ts"
import type { NewEntry } from "../model/LogEntry.ts"
import type { AnnouncedStatus } from "../model/RaftStatus.ts"
import * as DueQueue from "./DueQueue.ts"
import * as ScheduleEntry from "./ScheduleEntry.ts"
import type { Group, Item } from "./Item.ts"
import type { ScheduleTable } from "./ScheduleTable.ts"
import type { Machine } from "../machine/Machine.ts"
import * as Versions from "../machine/Versions.ts"

export interface SchedulingNode
  extends ProposingNode, Pick<ReadingNode, "confirmRead" | "nowMillis" | "state"> {
  readonly proposeAll: (
    entries: ReadonlyArray<NewEntry>,
    report: (position: number, outcome: Outcome) => void
  ) => Effect.Effect<void>
  readonly status: SubscriptionRef.SubscriptionRef<AnnouncedStatus>
  readonly wallMillis: () => number
  readonly releases: {
    readonly checkExact: (machine: Machine, kind: "command" | "job", bytes: Uint8Array) => Error | undefined
  }
}

/** A job's handler. It is interrupted when this node no longer leads. */
export type JobHandler = (
  payload: object,
  job: { readonly id: string; readonly attempt: number }
) => Effect.Effect<unknown, unknown, Scope.Scope>

/** The attempts of a job that this leader has seen fail. */
export interface JobFailure {
  readonly attempts: number
  readonly lastError: string
}

export interface Scheduler {
  /** Fires the commands. Until the table has its first item, it only waits. */
  readonly runCommands: Effect.Effect<void>
  /** Runs the jobs, at most `concurrency` of each name at a time. */
  readonly runJobs: (
    handlers: Readonly<Record<string, JobHandler>>,
    concurrency: number
  ) => Effect.Effect<void>
  readonly failureOf: (item: Item) => JobFailure | undefined
}

/** The commands that are proposed together. The next ones wait until these are applied, which leaves room for clients. */
const batchSize = 128
/** After a proposal has failed, for example during a leadership transfer. */
const retryMillis = 100
const initialBackoffMillis = 1_000
const maxBackoffMillis = 60_000
/** How often an item that does not fit this release is looked at again. */
const misfitRetryMillis = 1_000
const maxErrorLength = 500
/** `layerJobs` is built after the node, so a due job may have to wait for it at a start. */
const handlerGraceMillis = 10_000

export const make = (node: SchedulingNode, machine: Machine, table: ScheduleTable): Scheduler => {
  let failures = new WeakMap<Item, JobFailure>()
  let hasHandlers = false

  const logMillis = (): number => {
    const { role } = node.state()
    if (role._tag !== "Leader") return -Infinity
    const readings = { nowMillis: node.nowMillis(), wallMillis: node.wallMillis() }
    return Math.floor(Timestamps.next(role.logTime, readings).logMillis)
  }

  const firstItem = Effect.suspend(() => {
    if (table.size > 0) return Effect.void
    const added = Deferred.makeUnsafe<void>()
    const stop = table.onPut(() => Deferred.doneUnsafe(added, Effect.void))
    return Deferred.await(added).pipe(Effect.ensuring(Effect.sync(stop)), Effect.andThen(Effect.yieldNow))
  })

  /** The read makes sure that the table has the removals of earlier leaders, so that no job is repeated needlessly. */
  const whileLeading = (task: Effect.Effect<never>): Effect.Effect<void> => {
    const confirmed = Effect.retry(node.confirmRead({ mayUseLease: false }), Schedule.spaced(retryMillis))
    const terms = SubscriptionRef.changes(node.status).pipe(
      Stream.map(({ role, term }) => (role === "Leader" ? term : undefined)),
      Stream.changes,
      Stream.switchMap((term) =>
        term === undefined ? Stream.never : Stream.fromEffect(Effect.andThen(Effect.orDie(confirmed), task))
      )
    )
    return Effect.andThen(firstItem, Stream.runDrain(terms))
  }

  const warnedNames = new Set<string>()

  /**
   * Returns the items that this release can run, and puts the others back. Another release may have scheduled them: they wait
   * for it silently while releases differ, and otherwise with one warning for each name.
   */
  const keepFitting = Effect.fnUntraced(function* (queue: DueQueue.DueQueue, items: ReadonlyArray<Item>) {
    const fitting: Array<Item> = []
    for (const item of items) {
      const kind = item.kind === "Job" ? "job" : "command"
      const bytes = item.payload
      const mismatch = node.releases.checkExact(machine, kind, bytes)
      const decoded = Result.try(() => machine[kind].decode(bytes))
      if (mismatch === undefined && Result.isSuccess(decoded)) fitting.push(item)
      else queue.retry(item, misfitRetryMillis)
      if (mismatch !== undefined || Result.isSuccess(decoded)) continue
      const name = item.name
      if (warnedNames.has(name)) continue
      warnedNames.add(name)
      yield* Effect.logWarning(
        `${machine.name}: the scheduled ${kind} ${name} (${item.id}) does not fit this release, and stays pending: ` +
          `${ErrorText.escape(messageOf(decoded.failure))}. Deploy a release that accepts it, or cancel it`
      )
    }
    return fitting
  })

  const takeDue = (queue: DueQueue.DueQueue, max: number): Effect.Effect<ReadonlyArray<Item>> =>
    machine.release === undefined
      ? queue.take(max)
      : queue.take(max).pipe(
          Effect.flatMap((items) => keepFitting(queue, items)),
          Effect.flatMap((items) => (items.length > 0 ? Effect.succeed(items) : takeDue(queue, max)))
        )

  /** No handler takes such a job, so it waits among the commands for its warning. */
  const isUnknownJob = (item: Group) => machine.release !== undefined && !machine.variants.job.has(item.name)

  const fireCommands = Effect.gen(function* () {
    const queue = yield* DueQueue.make(
      table,
      logMillis,
      (item) => item.kind === "Command" || isUnknownJob(item)
    )
    while (true) {
      const items = yield* takeDue(queue, batchSize)
      const entries = items.map((item) => toEntry(machine, item.id, item.payload))
      let hasFailed = false
      yield* node.proposeAll(entries, (_, outcome) => void (hasFailed ||= Exit.isFailure(outcome)))
      const left = items.filter((item) => table.get(item.id) !== undefined)
      for (const item of left) queue.retry(item, 1)
      if (hasFailed && left.length > 0) yield* Effect.sleep(retryMillis)
    }
  }).pipe(Effect.scoped)

  const warnWithoutHandlers = Effect.gen(function* () {
    if (hasHandlers) return
    const dueJobs = DueQueue.make(table, logMillis, (item) => item.kind === "Job" && !isUnknownJob(item))
    yield* Effect.scoped(Effect.flatMap(dueJobs, (queue) => queue.take(1)))
    yield* Effect.sleep(handlerGraceMillis)
    if (!hasHandlers)
      yield* Effect.logWarning(
        `${machine.name}: a job is due, but this leader has no handlers. Provide the machine's layerJobs on every node`
      )
  })

  const onFailure = (queue: DueQueue.DueQueue, name: string, item: Item, cause: Cause.Cause<unknown>) => {
    const attempts = (failures.get(item)?.attempts ?? 0) + 1
    const lastError = messageOf(Cause.squash(cause)).slice(0, maxErrorLength)
    const backoffMillis = Math.min(maxBackoffMillis, initialBackoffMillis * 2 ** (attempts - 1))
    failures.set(item, { attempts, lastError })
    queue.retry(item, backoffMillis)
    const message = `${machine.name}: attempt ${attempts} of the job ${name} (${item.id}) has failed, and the next is in ${backoffMillis / 1000} s: ${lastError}`
    return Effect.logWarning(
      ErrorText.format({ message, cause: Cause.hasDies(cause) ? Cause.squash(cause) : undefined })
    )
  }

  const runNamed = Effect.fnUntraced(function* (name: string, handler: JobHandler, concurrency: number) {
    const accepts = (item: Group) => item.kind === "Job" && item.name === name
    const queue = yield* DueQueue.make(table, logMillis, accepts)
    const permits = yield* Semaphore.make(concurrency)
    const fibers = yield* FiberSet.make()
    const attempt = (item: Item) =>
      Effect.suspend(() => {
        const { _tag, ...payload } = Versions.decodeJob(machine, item.payload)
        return Effect.scoped(
          handler(payload, { id: item.id, attempt: (failures.get(item)?.attempts ?? 0) + 1 })
        )
      })
    // The item may be gone, also with its machine, whose proposals then fail for ever.
    const remove = (item: Item) =>
      Effect.suspend(() =>
        table.get(item.id) !== undefined
          ? Effect.asVoid(node.propose(toEntry(machine, item.id)))
          : Effect.void
      ).pipe(Effect.retry(Schedule.spaced(retryMillis)), Effect.orDie)
    while (true) {
      // The permit first, so that a job that is cancelled while it waits does not begin.
      yield* permits.take(1)
      const item = (yield* takeDue(queue, 1))[0]!
      const run = Effect.matchCauseEffect(attempt(item), {
        onSuccess: () => remove(item),
        onFailure: (cause) => onFailure(queue, name, item, cause)
      })
      yield* FiberSet.run(fibers, Effect.ensuring(run, permits.release(1)))
    }
  }, Effect.scoped)

  return {
    runCommands: whileLeading(Effect.andThen(Effect.forkChild(warnWithoutHandlers), fireCommands)),
    runJobs: (handlers, concurrency) => {
      hasHandlers = true
      return whileLeading(
        Effect.forEach(Object.entries(handlers), ([name, handler]) => runNamed(name, handler, concurrency), {
          concurrency: "unbounded",
          discard: true
        }).pipe(Effect.andThen(Effect.never), Effect.ensuring(Effect.sync(() => (failures = new WeakMap()))))
      )
    },
    failureOf: (item) => failures.get(item)
  }
}

/** The entry that fires a command, or without one, removes the item. */
export const toEntry = (machine: Pick<Machine, "id">, id: string, command?: Uint8Array): NewEntry => ({
  kind: "Schedule",
  machine: machine.id,
  payload: ScheduleEntry.encode({ id, command })
})

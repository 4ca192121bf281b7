/**
 * Simulated runs of the state machine in `Agenda.ts`, which check timers, jobs and a cron under faults, as an
 * application sees them.
 *
 * Clients set timers, enqueue jobs and cancel both. A run collects the event of each applied command and each
 * attempt of a job. When the cluster has recovered from the faults and no timer or job is pending,
 * `checkTimer`, `checkJob` and `checkCron` judge what was collected.
 */
import { PermanentFailure } from "@effect-raft/core/StateMachine"
import { Kind, LogIndex, ScheduleEntry } from "@effect-raft/core/unstable"
import { RaftTest } from "@effect-raft/testing"
import type { Cluster } from "@effect-raft/testing/internal/cluster/TestCluster"
import * as DrawPlan from "@effect-raft/testing/internal/simulation/DrawPlan"
import type { Plan } from "@effect-raft/testing/internal/simulation/Plan"
import * as Simulation from "@effect-raft/testing/internal/simulation/Simulation"
import type { Turn } from "@effect-raft/testing/internal/simulation/Workload"
import * as Effect from "effect/Effect"
import {
  Behavior,
  type Command,
  cronMillis,
  type Event,
  InMemory,
  InSql,
  maxAttempts,
  readLast
} from "./Agenda.ts"
import * as TestStopwatch from "../../../../../tests/support/TestStopwatch.ts"

/** One call of the job's handler, on any node. */
interface Attempt {
  readonly key: string
  /** The id that the cluster has given to the job. */
  readonly id: string
  /** The number of the attempt, from 1. It can repeat after a change of leader. */
  readonly attempt: number
  hasSucceeded: boolean
}

/**
 * Draws a client's next command. Each timer or job gets a new key, and `Cancel` aims at the client's previous
 * command.
 */
const next = ({ client, count, rng }: Omit<Turn<never, never>, "last">): Command => {
  const key = `${client}/${count}`
  if (rng.happens(0.1)) return { _tag: "Cancel", key: `${client}/${count - 1}` }
  if (rng.happens(0.5)) return { _tag: "Enqueue", key, behavior: rng.oneOf(Behavior.literals) }
  return {
    _tag: "SetTimer",
    key,
    delayMillis: rng.oneOf([-10, 0, 50, 700, 1_500]),
    isAbsolute: rng.happens(0.5)
  }
}

/** The job's handler, which behaves as its payload says, and adds each of its calls to `attempts`. */
const makeHandlers = (attempts: Array<Attempt>) => ({
  Work: Effect.fnUntraced(function* (
    { behavior, key }: { readonly behavior: typeof Behavior.Type; readonly key: string },
    job: Pick<Attempt, "id" | "attempt">
  ) {
    const attempt = { ...job, key, hasSucceeded: false }
    attempts.push(attempt)
    yield* Effect.sleep(behavior === "isSlow" ? 300 : 5)
    if (behavior === "hangs") return yield* Effect.never
    if (behavior === "failsForGood") return yield* new PermanentFailure({ message: "for good" })
    if (behavior === "fails" || (behavior === "failsOnce" && job.attempt === 1))
      return yield* Effect.fail("as asked")
    attempt.hasSucceeded = true
  })
})

/** What the events say about one timer or job. */
interface ItemHistory {
  /** The `SetTimer` or `Enqueue` that has scheduled it. */
  readonly scheduled: Event
  /** Whether a `Cancel` came before any `Ring` or `GiveUp`. */
  readonly isCancelled: boolean
  /** The `Ring` or `GiveUp` with which it has ended. A job that succeeds has no such event. */
  readonly end: Event | undefined
}

/** A timer must fire, and not before it is due, unless it was cancelled. Then it must not fire. */
const checkTimer = ({ end, isCancelled, scheduled }: ItemHistory): string | undefined => {
  if (end === undefined) return isCancelled ? undefined : "is lost"
  if (isCancelled) return "has fired after it was cancelled"
  return end.millis < scheduled.millis ? "has fired early" : undefined
}

/**
 * A job must keep its id, and must succeed, be cancelled, or be given up for a good reason. `isFailed` says
 * whether the schedule lists it as failed.
 */
const checkJob = (
  { end, isCancelled }: ItemHistory,
  attempts: ReadonlyArray<Attempt>,
  isFailed: boolean
): string | undefined => {
  if (attempts.some(({ id }) => id !== attempts[0]!.id)) return "has changed its id"
  if (end === undefined) {
    if (isFailed) return "is failed without its onFailure"
    return isCancelled || attempts.some(({ hasSucceeded }) => hasSucceeded) ? undefined : "is lost"
  }
  if (attempts.length === 0) return "is failed without having run"
  const hasUsedAllAttempts = attempts.some(({ attempt }) => attempt >= maxAttempts)
  // A job may be given up early after a `PermanentFailure`, or if leaders have crashed while it ran.
  const mayEndEarly = /for good|crashed/.test(end.error)
  return hasUsedAllAttempts || mayEndEarly ? undefined : "is failed before its last attempt"
}

/**
 * Describes what went wrong with one timer or job, or returns `undefined`. `events` and `attempts` are those
 * with its key, and the first event is the one that has scheduled it.
 */
const checkItem = (events: ReadonlyArray<Event>, attempts: ReadonlyArray<Attempt>, isFailed: boolean) => {
  const [end, secondEnd] = events.filter(({ command }) => command === "Ring" || command === "GiveUp")
  if (secondEnd !== undefined) return `has run ${secondEnd.command} twice`
  const item: ItemHistory = { scheduled: events[0]!, isCancelled: events[1]?.command === "Cancel", end }
  return item.scheduled.command === "SetTimer" ? checkTimer(item) : checkJob(item, attempts, isFailed)
}

/** The applied log entries with which leaders have run the schedule, each with its time as `atMillis`. */
export const readScheduleEntries = (cluster: Cluster<unknown, unknown>) => {
  const entries = []
  for (let index = LogIndex.plus(LogIndex.zero, 1); ; index = LogIndex.plus(index, 1)) {
    const entry = cluster.appliedAt(index)
    if (entry === undefined) return entries
    if (entry.kind === Kind.Schedule)
      entries.push({ ...ScheduleEntry.decode(entry.payload), atMillis: entry.timestampMillis })
  }
}
type ScheduleEntries = ReturnType<typeof readScheduleEntries>

/**
 * Checks that the cron has run once for each time for which it was fired, and has skipped no time that was
 * still ahead. It may skip times that have already passed when it fires, such as those without a leader.
 * `ticks` is the number of applied `Tick` commands.
 */
const checkCron = (entries: ScheduleEntries, ticks: number): string | undefined => {
  const dueTimes = new Set<number>()
  for (const entry of entries) {
    if (entry._tag !== "FireCron") continue
    // An entry that comes before its due time has no effect.
    if (entry.atMillis < entry.dueMillis) continue
    if (entry.nextMillis > entry.atMillis + cronMillis)
      return `the cron skips a time after ${entry.dueMillis}`
    dueTimes.add(entry.dueMillis)
  }
  return dueTimes.size === ticks
    ? undefined
    : `the cron has run ${ticks} times for ${dueTimes.size} due times`
}

/**
 * Draws the cluster and the faults of a run. Slow links and disks let few commands through, so only every
 * third seed keeps the plan as it was drawn. The others get three nodes with fast links and disks.
 */
const drawPlan = (seed: number): Plan => {
  const bounds = { durationMillis: 5_000, clients: 2, operationsPerSecond: 8 }
  if (seed % 3 === 0) return DrawPlan.draw(`agenda ${seed}`, bounds)
  const plan = DrawPlan.draw(`agenda ${seed}`, { ...bounds, size: 3 })
  return {
    ...plan,
    requestTimeoutMillis: 1_000,
    network: { ...plan.network, delayMillis: [1, 15], heldRequests: 0, heldReplies: 0 },
    diskMillis: plan.diskMillis.map((millis) => Math.min(millis, 10))
  }
}

/** Runs one seed, in SQL for every fifth seed and otherwise in memory. */
export const run = (seed: number, trace: boolean) => {
  /** The events of all applied commands, in their order. */
  const events: Array<Event> = []
  const attempts: Array<Attempt> = []
  /** Stays empty unless the run gets as far as `check`. */
  let entries: ScheduleEntries = []

  /**
   * The invariant, which each node calls after each command. It collects the event when the first node
   * applies it, and requires that the other nodes have the same key at that position.
   */
  const recordEvent = (event: Event): boolean => {
    if (event.position === 0) return true
    const at = event.position - 1
    events[at] ??= event
    return events[at].key === event.key
  }
  /** Counts the events of a command whose error contains `error`. */
  const countEvents = (name: string, error = "") =>
    events.filter((event) => event.command === name && event.error.includes(error)).length

  /** Runs after the cluster has recovered. Describes the first problem, or returns `undefined`. */
  const check = Effect.fnUntraced(function* (cluster: Cluster<unknown, unknown>) {
    const scanLeader = (state: "Pending" | "Failed", limit: number) =>
      cluster.hosted(cluster.leaders()[0]!).replica.schedule.scan({ state }, limit)
    /** Whether the leader has applied all that any node has applied, and has no pending timer or job. */
    const isIdle = (leader: string | undefined) =>
      leader !== undefined &&
      cluster.appliedAt(LogIndex.plus(cluster.appliedIndex(leader), 1)) === undefined &&
      scanLeader("Pending", 1).length === 0

    // Wait until every timer and job has ended, and the cron has shown that it has survived the faults.
    const ticksBefore = countEvents("Tick")
    yield* cluster.until(
      "the cron fires again, and no item is pending",
      () => countEvents("Tick") > ticksBefore && isIdle(cluster.leaders()[0]),
      { within: "2 minutes" }
    )

    // Check each timer and job, and then the cron. The limit of the scan is far above the number of jobs.
    entries = readScheduleEntries(cluster)
    const failedKeys = new Set(scanLeader("Failed", 10_000).map(({ key }) => key))
    for (const [at, { command, key }] of events.entries()) {
      if (command !== "SetTimer" && command !== "Enqueue") continue
      const hasKey = (other: { readonly key: string }) => other.key === key
      const problem = checkItem(events.slice(at).filter(hasKey), attempts.filter(hasKey), failedKeys.has(key))
      if (problem !== undefined) return `the item of ${command} ${key} ${problem}`
    }
    return checkCron(entries, countEvents("Tick"))
  }, Effect.orDie)

  const isSql = seed % 5 === 0
  const workload = isSql
    ? RaftTest.workload(InSql, { next, invariant: (sql) => recordEvent(readLast(sql)) })
    : RaftTest.workload(InMemory, { next, invariant: recordEvent })
  const app = isSql ? InSql.layerJobs(makeHandlers(attempts)) : InMemory.layerJobs(makeHandlers(attempts))
  const report = TestStopwatch.whileStopped(() =>
    Simulation.runApplication(
      { machines: [workload.machine], workloads: [workload], app },
      drawPlan(seed),
      { checksHandlers: true, trace },
      (cluster) => Effect.succeed(check(cluster))
    )
  )

  const { backupsRestored, firingsSuppressed, jobsDone, snapshotsInstalled, truncations } = report.counters
  const reached = {
    // A run that loses the disks of a majority cannot recover, so the simulator doesn't call `check`.
    recoveredRuns: Number(entries.length > 0),
    timers: countEvents("Ring"),
    sqlTimers: isSql ? countEvents("Ring") : 0,
    cronRuns: countEvents("Tick"),
    missedCronTimes: entries.filter(
      (entry) => entry._tag === "FireCron" && entry.nextMillis > entry.dueMillis + cronMillis
    ).length,
    jobsDone,
    jobsExhausted: countEvents("GiveUp", "as asked"),
    jobsTimedOut: countEvents("GiveUp", "timed out"),
    jobsFailedForGood: countEvents("GiveUp", "for good"),
    sqlJobsFailed: isSql ? countEvents("GiveUp") : 0,
    attemptsRecorded: entries.filter(({ _tag }) => _tag === "AttemptStarted").length,
    attemptsRepeated: attempts.length - new Set(attempts.map(({ attempt, id }) => `${id} ${attempt}`)).size,
    firingsSuppressed,
    truncations,
    snapshotsInstalled,
    backupsRestored
  }
  return { failure: report.failure, reached }
}

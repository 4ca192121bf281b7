/**
 * Simulated runs of the agenda, which check from the application's side what has become of each timer, job
 * and cron.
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

interface Attempt {
  readonly key: string
  readonly id: string
  readonly attempt: number
  hasSucceeded: boolean
}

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

/** `events` are those of one key, from the command that has scheduled its item. */
const checkItem = (events: ReadonlyArray<Event>, attempts: ReadonlyArray<Attempt>, isFailed: boolean) => {
  const [first, second] = events
  const [end, repeated] = events.filter(({ command }) => command === "Ring" || command === "GiveUp")
  const isCancelled = second?.command === "Cancel"
  if (repeated !== undefined) return `has run ${repeated.command} twice`
  if (first!.command === "SetTimer") {
    if (end === undefined) return isCancelled ? undefined : "is lost"
    if (isCancelled) return "has fired after it was cancelled"
    return end.millis < first!.millis ? "has fired early" : undefined
  }
  if (attempts.some(({ id }) => id !== attempts[0]!.id)) return "has changed its id"
  if (end === undefined) {
    if (isFailed) return "is failed without its onFailure"
    return isCancelled || attempts.some(({ hasSucceeded }) => hasSucceeded) ? undefined : "is lost"
  }
  if (attempts.length === 0) return "is failed without having run"
  const hasUsedAll = attempts.some(({ attempt }) => attempt >= maxAttempts)
  return hasUsedAll || /for good|crashed/.test(end.error) ? undefined : "is failed before its last attempt"
}

const readScheduleEntries = (cluster: Cluster<unknown, unknown>) => {
  const entries = []
  for (let index = LogIndex.plus(LogIndex.zero, 1); ; index = LogIndex.plus(index, 1)) {
    const entry = cluster.appliedAt(index)
    if (entry === undefined) return entries
    if (entry.kind === Kind.Schedule)
      entries.push({ ...ScheduleEntry.decode(entry.payload), atMillis: entry.timestampMillis })
  }
}
type Entries = ReturnType<typeof readScheduleEntries>

/** Only the times that have passed when the cron fires may be left out. */
const checkCron = (entries: Entries, ticks: number): string | undefined => {
  const times = new Set<number>()
  for (const entry of entries) {
    if (entry._tag !== "FireCron" || entry.atMillis < entry.dueMillis) continue
    if (entry.nextMillis > entry.atMillis + cronMillis)
      return `the cron skips a time after ${entry.dueMillis}`
    times.add(entry.dueMillis)
  }
  return times.size === ticks ? undefined : `the cron has run ${ticks} times for ${times.size} due times`
}

/** Slow links and disks let few commands through, so only every third run keeps them. */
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

/** Returns the failure, if any, and how often the run has reached each situation that matters here. */
export const run = (seed: number, trace = false) => {
  const events: Array<Event> = []
  const attempts: Array<Attempt> = []
  let entries: Entries = []
  const record = (event: Event) =>
    event.position === 0 || (events[event.position - 1] ??= event).key === event.key
  const count = (name: string, error = "") =>
    events.filter((event) => event.command === name && event.error.includes(error)).length

  const check = Effect.fnUntraced(function* (cluster: Cluster<unknown, unknown>) {
    const scan = (state: "Pending" | "Failed") =>
      cluster.hosted(cluster.leaders()[0]!).replica.schedule.scan({ state }, state === "Failed" ? 10_000 : 1)
    const isIdle = (leader: string | undefined) =>
      leader !== undefined &&
      cluster.appliedAt(LogIndex.plus(cluster.appliedIndex(leader), 1)) === undefined &&
      scan("Pending").length === 0
    const ticks = count("Tick")
    yield* cluster.until(
      "the cron fires again, and no item is pending",
      () => count("Tick") > ticks && isIdle(cluster.leaders()[0]),
      { within: "2 minutes" }
    )
    entries = readScheduleEntries(cluster)
    const failed = new Set(scan("Failed").map(({ key }) => key))
    for (const [at, { command, key }] of events.entries()) {
      if (command !== "SetTimer" && command !== "Enqueue") continue
      const hasKey = (other: { readonly key: string }) => other.key === key
      const problem = checkItem(events.slice(at).filter(hasKey), attempts.filter(hasKey), failed.has(key))
      if (problem !== undefined) return `the item of ${command} ${key} ${problem}`
    }
    return checkCron(entries, count("Tick"))
  }, Effect.orDie)

  const isSql = seed % 5 === 0
  const workload = isSql
    ? RaftTest.workload(InSql, { next, invariant: (sql) => record(readLast(sql)) })
    : RaftTest.workload(InMemory, { next, invariant: record })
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
    // A run that loses most of its disks cannot recover, so only the simulator's own checks apply to it.
    recoveredRuns: Number(entries.length > 0),
    timers: count("Ring"),
    sqlTimers: isSql ? count("Ring") : 0,
    cronRuns: count("Tick"),
    missedCronTimes: entries.filter(
      (entry) => entry._tag === "FireCron" && entry.nextMillis > entry.dueMillis + cronMillis
    ).length,
    jobsDone,
    jobsExhausted: count("GiveUp", "as asked"),
    jobsTimedOut: count("GiveUp", "timed out"),
    jobsFailedForGood: count("GiveUp", "for good"),
    sqlJobsFailed: isSql ? count("GiveUp") : 0,
    attemptsRecorded: entries.filter(({ _tag }) => _tag === "AttemptStarted").length,
    attemptsRepeated: attempts.length - new Set(attempts.map(({ attempt, id }) => `${id} ${attempt}`)).size,
    firingsSuppressed,
    truncations,
    snapshotsInstalled,
    backupsRestored
  }
  return { ...report, reached }
}

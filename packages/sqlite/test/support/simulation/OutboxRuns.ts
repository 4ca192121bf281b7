/**
 * Simulated runs of the state machine in `Outbox.ts`, which check jobs in lanes under faults and at a full
 * quota.
 *
 * Clients enqueue and cancel jobs, and fill and free the database. An operator pauses, resumes and cancels
 * lanes. `LaneCheck` judges each start of a handler. When the cluster has recovered from the faults, the run
 * frees the database, resumes all lanes, and waits for the remaining jobs. Then no job may be lost.
 */
import { RaftNode } from "@effect-raft/core/RaftNode"
import { type CommandOf, RetryAfter } from "@effect-raft/core/StateMachine"
import { LogIndex } from "@effect-raft/core/unstable"
import { RaftTest } from "@effect-raft/testing"
import type { Cluster } from "@effect-raft/testing/internal/cluster/TestCluster"
import { makeRng, type Rng } from "@effect-raft/testing/internal/Rng"
import * as DrawPlan from "@effect-raft/testing/internal/simulation/DrawPlan"
import { type Fault, type Plan, withFaults } from "@effect-raft/testing/internal/simulation/Plan"
import * as Simulation from "@effect-raft/testing/internal/simulation/Simulation"
import type { Turn } from "@effect-raft/testing/internal/simulation/Workload"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Struct from "effect/Struct"
import { readScheduleEntries } from "./AgendaRuns.ts"
import { concurrency, LaneCheck, retryAfterMillis, type Start, toLane } from "./LaneCheck.ts"
import { Behavior, type Job, JobName, Outbox, quotaBytes, type Row, Tenant } from "./Outbox.ts"
import * as TestStopwatch from "../../../../../tests/support/TestStopwatch.ts"

/**
 * How often a job asks to wait before it succeeds. If these waits counted, they would use up its attempts.
 */
const waitsPerJob = 3

/** What is collected during a run. */
const makeObservations = () => ({
  lanes: new LaneCheck(),
  starts: [] as Array<Start>,
  succeededKeys: new Set<string>(),
  /** How often each job has asked to wait, by its key. */
  waitCounts: new Map<string, number>(),
  /** The true time. `run` sets it, because the `Clock` of a handler is that of its node, which drifts. */
  nowMillis: () => 0,
  counts: { startsAtFullQuota: 0, jobsRefused: 0, lanesPaused: 0, lanesResumed: 0, cancelledWithLane: 0 }
})
type Observations = ReturnType<typeof makeObservations>

/**
 * Draws a client's next command. Jobs come in bursts for one lane, so that they have to wait. `Cancel` aims
 * at the client's previous burst.
 */
const next = ({ client, count, rng }: Omit<Turn<never, never>, "last">): CommandOf<typeof Outbox> => {
  if (rng.happens(0.08)) return { _tag: "Fill" }
  if (rng.happens(0.15)) return { _tag: "Free" }
  if (rng.happens(0.15)) return { _tag: "Cancel", key: `${client}/${count - 1}/${rng.below(3)}` }
  const tenant = rng.oneOf(Tenant.literals)
  const jobs = Array.from({ length: rng.within([1, 6]) }, (_, index) => ({
    key: `${client}/${count}/${index}`,
    tenant,
    priority: rng.within([-1, 1]),
    behavior: rng.oneOf(Behavior.literals)
  }))
  return { _tag: "Enqueue", name: rng.oneOf(JobName.literals), jobs }
}

/** The handlers, which behave as their payloads say, and report to `seen`. */
const makeApp = (seen: Observations) => {
  const behave = Effect.fnUntraced(function* (start: Start) {
    const { behavior, key } = start.job
    yield* Effect.sleep(behavior === "isSlow" ? 300 : 20)
    if (behavior === "hangs") return yield* Effect.never
    if (behavior === "fails") return yield* Effect.fail("as asked")
    const waitCount = seen.waitCounts.get(key) ?? 0
    if (behavior === "asksToWait" && waitCount < waitsPerJob) {
      seen.waitCounts.set(key, waitCount + 1)
      seen.lanes.onRetryAfter(start, seen.nowMillis())
      return yield* new RetryAfter({ message: "too many requests", after: retryAfterMillis })
    }
    if (behavior === "records")
      yield* Effect.tapError(
        Outbox.use((outbox) => outbox.Record({ key })),
        (error) =>
          Effect.sync(() => {
            if ("reason" in error && error.reason._tag === "QuotaExceeded") seen.counts.jobsRefused += 1
          })
      )
    seen.succeededKeys.add(key)
  })

  const makeHandler = (name: JobName) =>
    Effect.fnUntraced(function* (job: Job) {
      const { machines, term } = yield* RaftNode.use((node) => node.status)
      const start = { name, job, term, atMillis: seen.nowMillis() }
      if (machines.some(({ isOverQuota }) => isOverQuota)) seen.counts.startsAtFullQuota += 1
      yield* Effect.acquireRelease(
        Effect.sync(() => {
          seen.starts.push(start)
          seen.lanes.onStart(start)
        }),
        () => Effect.sync(() => seen.lanes.onEnd(start))
      )
      yield* behave(start)
    })

  return Outbox.layerJobs(
    { Deliver: makeHandler("Deliver"), Charge: makeHandler("Charge") },
    { concurrency, lanes: { Deliver: toLane, Charge: toLane } }
  )
}

/** Pauses a lane for a while, and sometimes cancels one. Faults make many of these calls fail. */
const operate = Effect.fnUntraced(function* (
  cluster: Cluster<unknown, unknown>,
  seen: Observations,
  rng: Rng
) {
  /** Calls a node that takes itself for the leader, and gives up after a second. */
  const tryAtLeader = <E>(call: (node: RaftNode["Service"], term: () => number) => Effect.Effect<void, E>) =>
    Effect.suspend(() => {
      const [leader] = cluster.leaders()
      if (leader === undefined) return Effect.void
      const called = call(cluster.raftNode(leader), () => cluster.state(leader).currentTerm)
      return Effect.ignore(Effect.timeout(called, "1 second"))
    })
  const name = rng.oneOf(JobName.literals)
  const lane = rng.oneOf(Tenant.literals)

  yield* tryAtLeader((node, term) =>
    Effect.map(node.pauseSchedule({ name, lane }), () => {
      seen.counts.lanesPaused += 1
      seen.lanes.onPaused(name, lane, { term: term(), atMillis: seen.nowMillis() })
    })
  )
  yield* Effect.sleep(rng.within([100, 1_500]))
  if (rng.happens(0.5))
    yield* tryAtLeader((node) =>
      Effect.map(node.cancelLane({ name, lane: "leaving" }), (count) => {
        seen.counts.cancelledWithLane += count
      })
    )
  seen.lanes.onResuming(name, lane)
  yield* tryAtLeader((node) =>
    Effect.map(seen.lanes.whileReleasing(name, lane, node.resumeSchedule({ name, lane })), () => {
      seen.counts.lanesResumed += 1
    })
  )
})

/** Frees the database, resumes each lane, and waits until no job is pending. Returns the table of jobs. */
const finishJobs = Effect.fnUntraced(function* (cluster: Cluster<unknown, unknown>, seen: Observations) {
  const leader = yield* cluster.awaitLeader()
  const outbox = cluster.of(Outbox).methods(leader)
  yield* outbox.Free()
  for (const name of JobName.literals)
    for (const lane of Tenant.literals) {
      seen.lanes.onResuming(name, lane)
      yield* seen.lanes.whileReleasing(name, lane, cluster.raftNode(leader).resumeSchedule({ name, lane }))
    }
  const isIdle = () =>
    cluster.appliedAt(LogIndex.plus(cluster.appliedIndex(leader), 1)) === undefined &&
    cluster.hosted(leader).replica.schedule.scan({ state: "Pending" }, 1).length === 0
  yield* cluster.until("no job is pending", isIdle, { within: "5 minutes" })
  return yield* outbox.Jobs()
})

/**
 * Each job must have succeeded, failed or been cancelled. The table doesn't show which jobs were cancelled
 * with their lane, so as many of the tenant `leaving` may be missing as the log has `Cancel` entries.
 */
const findLostJob = (rows: ReadonlyArray<Row>, seen: Observations, cancelEntries: number) => {
  const missing = rows.filter(({ key, status }) => status === "enqueued" && !seen.succeededKeys.has(key))
  const lost = missing.find(({ tenant }) => tenant !== "leaving") ?? missing[cancelEntries]
  return lost && `the job ${lost.key} of the tenant ${lost.tenant} is lost`
}

/**
 * A `Deliver` that asks to wait never fails by itself, and the few changes of leader in a run don't use up
 * its attempts either.
 */
const findFailedByWaits = (rows: ReadonlyArray<Row>, { starts }: Observations) => {
  const failedKeys = new Set(rows.filter(({ status }) => status === "failed").map(({ key }) => key))
  const start = starts.find(
    ({ job, name }) => name === "Deliver" && job.behavior === "asksToWait" && failedKeys.has(job.key)
  )
  return start && `the job ${start.job.key} has failed, although it has only asked to wait`
}

const findSecondStart = ({ starts }: Observations) => {
  const keys = starts.filter(({ name }) => name === "Charge").map(({ job }) => job.key)
  const repeated = keys.find((key, index) => keys.indexOf(key) !== index)
  return repeated && `the job ${repeated} has started twice, although it has only one attempt`
}

/** Each run has all of these, because only a change of leader makes lanes start over. */
const leaderFaults: ReadonlyArray<Fault> = [
  { _tag: "Crash", node: "leader", keepsUnsynced: false },
  { _tag: "Isolate", node: "leader" },
  { _tag: "Transfer", to: null }
]

/**
 * Draws the cluster and the faults of a run. Links and disks are fast, and most of the drawn faults are
 * dropped, or few jobs would run. Clocks don't jump, because `LaneCheck` compares waits with the true time.
 */
const drawPlan = (seed: number): Plan => {
  const durationMillis = 10_000
  const bounds = { durationMillis, size: 3, clients: 2, operationsPerSecond: 8, wrongClocks: false }
  const drawn = DrawPlan.draw(`outbox ${seed}`, bounds)
  const rng = makeRng(`outbox ${seed}/faults`)
  const config = { ...drawn.config, snapshotChunkBytes: 65_536, diskQuotaBytes: quotaBytes }
  const plan: Plan = {
    ...drawn,
    config,
    requestTimeoutMillis: 1_000,
    network: {
      ...Struct.omit(drawn.network, ["bytesPerSecond", "partBytes"]),
      delayMillis: [1, 15],
      heldRequests: 0,
      heldReplies: 0
    },
    diskMillis: drawn.diskMillis.map((millis) => Math.min(millis, 10)),
    faults: drawn.faults.filter(
      ({ fault }) => fault._tag !== "ClockJump" && fault._tag !== "SlowLink" && rng.happens(0.3)
    )
  }
  const drawTime = () => ({
    atMillis: rng.within([2_000, durationMillis]),
    forMillis: rng.within([200, 1_500])
  })
  return withFaults(
    plan,
    leaderFaults.map((fault) => ({ ...drawTime(), fault }))
  )
}

export const run = (seed: number, trace: boolean) => {
  const seen = makeObservations()
  /** Stays empty unless the cluster recovers. */
  let rows: ReadonlyArray<Row> = []

  const alongside = Effect.fnUntraced(function* (cluster: Cluster<unknown, unknown>) {
    const clock = yield* Clock.Clock
    seen.nowMillis = () => clock.currentTimeMillisUnsafe()
    const rng = makeRng(`outbox ${seed}/operator`)
    const operator = yield* Effect.forkScoped(Effect.forever(operate(cluster, seen, rng)))
    return Effect.gen(function* () {
      yield* Fiber.interrupt(operator)
      rows = yield* Effect.orDie(finishJobs(cluster, seen))
      const cancelEntries = readScheduleEntries(cluster).filter(({ _tag }) => _tag === "Cancel").length
      return (
        seen.lanes.problem ??
        findSecondStart(seen) ??
        findFailedByWaits(rows, seen) ??
        findLostJob(rows, seen, cancelEntries)
      )
    })
  })

  const application = {
    machines: [Outbox],
    workloads: [RaftTest.workload(Outbox, { next })],
    app: makeApp(seen)
  }
  const report = TestStopwatch.whileStopped(() =>
    Simulation.runApplication(application, drawPlan(seed), { trace }, alongside)
  )

  const countRows = (status: Row["status"]) => rows.filter((row) => row.status === status).length
  const reached = {
    ...seen.counts,
    ...seen.lanes.reached,
    ...Struct.pick(report.counters, ["depositions", "jobsDone", "recoveries", "transfers"]),
    jobsDoneAfterWaits: seen.succeededKeys.intersection(seen.waitCounts).size,
    jobsFailed: countRows("failed"),
    jobsCancelled: countRows("cancelled"),
    chargesStarted: seen.starts.filter(({ name }) => name === "Charge").length
  }
  return { failure: report.failure, reached }
}

/**
 * Checks that a cluster under mild conditions is useful. Safety and liveness alone would accept one that
 * answers nobody for a while, or needs ten times as long as it should. Each check tests a promise of the
 * docs, with the bounds of `ProgressBounds` and without the times of `Outages`.
 */
import type { NodeId } from "@effect-raft/core/Identity"
import { LogIndex, RaftLog } from "@effect-raft/core/unstable"
import * as Effect from "effect/Effect"
import type * as Nemesis from "./Nemesis.ts"
import * as Outages from "./Outages.ts"
import type { FaultOf, Plan } from "./Plan.ts"
import { aftermathMillis, type Bounds, boundsOf, importBytesOf, leaseMarginPart } from "./ProgressBounds.ts"

/** The properties, and the pages that promise them. */
const promises = {
  "Stable leader": "concepts/timeouts.md",
  "Small calls": "concepts/timeouts.md#a-slow-link",
  "Every call ends": "concepts/timeouts.md#the-timeouts-of-a-call",
  Leases: "concepts/overload.md#what-a-load-spike-doesnt-hold-up",
  Goodput: "concepts/overload.md",
  "Import speed": "concepts/timeouts.md#a-slow-link",
  "Catching up": "concepts/catching-up.md",
  "Sent once": "concepts/catching-up.md#entries-or-a-snapshot",
  "Bounded backlog": "concepts/overload.md#a-follower-that-applies-slowly",
  Quiet: "concepts/timeouts.md#the-election-timeout"
}
type Property = keyof typeof promises

type Check = (view: Outages.View, bounds: Bounds) => void
type Failing<R = never> = Effect.Effect<unknown, { readonly message: string }, R>

/** The timeout of a remote client's call, which is the shortest, and a time that exceeds all timeouts. */
const [callTimeoutMillis, hungMillis] = [10_000, 60_000]

/** An attempt whose message is lost ends after `requestTimeout`, or twice that at a busy node. */
const lostAttemptMillis = 6_000

/** The most that a leader has in flight to one follower. */
const maxWindowBytes = 8 * 1024 * 1024

export type ProgressChecks = ReturnType<typeof make>

export const make = (target: Nemesis.Target, plan: Plan) => {
  const { cluster, counters, processOf } = target
  const outages = Outages.make(target)
  const { excusedMillis, nowMillis } = outages
  /** The size of the log up to each index that a node has applied. */
  const logBytes = [0]
  /** A call is judged at the next tick, when the fault that may have ended it is known. */
  const ended: Array<Check> = []
  const callers = new Set<Outages.Place>()
  let [answers, lastTerm, isCaughtUp] = [0, 0, false]

  const fail = (property: Property, what: string): void => {
    const detail = `at ${nowMillis()} ms, ${what} (docs/${promises[property]})`
    cluster.testbed.failures.fail({ property, detail })
  }

  const ofCall = Effect.fnUntraced(function* (
    place: Outages.Place,
    workers: FaultOf<"Workers">,
    call: Failing
  ) {
    const fromMillis = nowMillis()
    const result = yield* Effect.timeoutOption(Effect.result(call), hungMillis)
    if (result._tag === "None") return fail("Every call ends", `a call at ${place} hangs`)
    const error = result.value._tag === "Failure" ? result.value.failure.message : undefined
    const tookMillis = nowMillis() - fromMillis
    if (importBytesOf(workers) > 0 || (error === undefined && tookMillis < 1_000)) return
    ended.push(({ isDown }) => {
      const isDisturbed = excusedMillis(place, fromMillis - lostAttemptMillis) > 0
      const delayMillis = excusedMillis(place, fromMillis) + (isDisturbed ? lostAttemptMillis : 0)
      const allowedMillis = Math.round(boundsOf(plan, fromMillis, nowMillis()).callMillis + delayMillis)
      const isRetried =
        workers.hasSessions && workers.writeBytes > 0 && (place === "client" || !isDown(place))
      const mayFail = allowedMillis > callTimeoutMillis || (isDisturbed && !isRetried)
      if (tookMillis > allowedMillis || (error !== undefined && !mayFail))
        fail(
          "Small calls",
          `a call at ${place} ended after ${tookMillis} ms, expected its answer within ${allowedMillis} ms: ${error ?? "too late"}`
        )
    })
  })

  const ofLease = Effect.fnUntraced(function* <R>(place: Outages.Place, ttlMillis: number, hold: Failing<R>) {
    const fromMillis = nowMillis()
    const { message } = yield* Effect.orDie(Effect.flip(hold))
    ended.push(() => {
      const sinceMillis = Math.max(fromMillis, nowMillis() - ttlMillis)
      const outMillis = excusedMillis(place, sinceMillis - Outages.tickMillis)
      const delayMillis = outMillis === 0 ? 0 : outMillis + aftermathMillis
      if (boundsOf(plan, sinceMillis, nowMillis()).renewalMillis + delayMillis < leaseMarginPart * ttlMillis)
        fail("Leases", `a holder at ${place} has lost its lease: ${message}`)
    })
  })

  const stableLeader: Check = ({ mayElect }) => {
    const term = Math.max(...cluster.nodeIds.map((nodeId) => cluster.state(nodeId).currentTerm))
    if (term > lastTerm && !mayElect) fail("Stable leader", `term ${term} has begun without a cause`)
    // An election that had a cause may take any number of terms.
    if (mayElect || lastTerm === Infinity) lastTerm = cluster.leaders().length === 0 ? Infinity : term
  }

  // A leader slows down for a node that catches up, but not for a slow one, where only its own callers wait.
  const isAtFullSpeed = ({ behind, isSlow, isStalled, mayElect, members }: Outages.View) =>
    !isStalled && !mayElect && behind.every((id) => !callers.has(id) && (isSlow(id) || !members.includes(id)))

  /** Compares the growth of `total` with the expected rate per second, in periods of some seconds. */
  const keepsUp = (
    property: Property,
    total: () => number,
    rateOf: (...now: Parameters<Check>) => number
  ): Check => {
    let [fromMillis, before, expected] = [0, 0, 0]
    return (view, bounds) => {
      const rate = isAtFullSpeed(view) ? rateOf(view, bounds) : 0
      // Any queue answers its first callers, and a window needs time to open.
      if (rate === 0) fromMillis = nowMillis() + aftermathMillis
      expected += (rate * Outages.tickMillis) / 1_000
      const [done, millis] = [total() - before, nowMillis() - fromMillis]
      if (millis > 0 && millis < aftermathMillis + bounds.renewalMillis) return
      if (millis > 0 && done < expected)
        fail(property, `${millis} ms have yielded ${done}, expected at least ${Math.ceil(expected)}`)
      ;[fromMillis, before, expected] = [Math.max(fromMillis, nowMillis()), total(), 0]
    }
  }
  const goodput = keepsUp(
    "Goodput",
    () => answers,
    ({ leader }, bounds) => bounds.spikeGoodput(processOf(leader).handlerMillis)
  )
  const importSpeed = keepsUp(
    "Import speed",
    () => logBytes.at(-1)!,
    ({ quorumRate, rateTo }, { importGoodput }) =>
      Math.min(importGoodput, Math.min(quorumRate, ...Array.from(callers, rateTo)) / 3)
  )

  const deadlines = new Map<NodeId, { readonly index: number; readonly atMillis: number }>()
  const catchingUp: Check = ({ index, ...view }, { importBytes, renewalMillis }) => {
    for (const nodeId of view.members) {
      const [deadline, applied] = [deadlines.get(nodeId), cluster.appliedIndex(nodeId)]
      const isDone = !view.lags(nodeId) || applied >= (deadline?.index ?? Infinity)
      if (isDone || view.isDown(nodeId) || view.mayElect) deadlines.delete(nodeId)
      else if (deadline === undefined) {
        const bytes = logBytes[index]! - logBytes[applied]! + 2 * importBytes
        const neededMillis =
          (1_000 * bytes) / view.rateTo(nodeId) + (index - applied) * processOf(nodeId).handlerMillis
        // Otherwise the node may never gain on the leader, and only has to reach the index that it had
        // missed.
        const canGain = importBytes === 0 && !view.isSlow(nodeId)
        deadlines.set(nodeId, { index: canGain ? Infinity : index, atMillis: nowMillis() + 3 * neededMillis })
      } else if (nowMillis() > deadline.atMillis + aftermathMillis + renewalMillis)
        fail("Catching up", `${nodeId} is still behind: it has applied ${applied} of ${index} entries`)
    }
  }

  const sentOnce: Check = ({ index, leader, members }) => {
    const { log } = cluster.state(leader)
    const bytes =
      logBytes[index]! + RaftLog.bytesBetween(log, LogIndex.plus(LogIndex.zero, index + 1), log.lastIndex)
    // Each fault may lose what was in flight.
    const allowed = 1_000_000 + 2 * bytes + outages.count() * Math.min(bytes, maxWindowBytes)
    for (const to of members) {
      const sent = cluster.network.traffic({ to, tag: "AppendEntries" }).bytes
      if (sent > allowed) fail("Sent once", `${sent} bytes were sent to ${to}, for a log of ${bytes} bytes`)
    }
  }

  const boundedBacklog: Check = ({ members }) => {
    for (const nodeId of members.filter(cluster.isRunning)) {
      const { config, log } = cluster.state(nodeId)
      // The entries that were in flight when the node became full come on top, however large they are.
      const lastIndex = LogIndex.plus(log.lastIndex, -2 * config.maxInflightEntries)
      const bytes = RaftLog.bytesBetween(log, LogIndex.plus(cluster.appliedIndex(nodeId), 1), lastIndex)
      if (bytes > 2 * config.maxUncommittedBytes)
        fail("Bounded backlog", `${nodeId} holds ${bytes} bytes that it has not applied`)
    }
  }

  const checks = [stableLeader, goodput, importSpeed, catchingUp, sentOnce, boundedBacklog]
  const tick = Effect.sync(() => {
    const bounds = boundsOf(plan, nowMillis(), nowMillis())
    const view = outages.update(bounds)
    while (logBytes.length <= view.index) {
      const entry = cluster.appliedAt(LogIndex.plus(LogIndex.zero, logBytes.length))
      logBytes.push(logBytes.at(-1)! + (entry?.payload.byteLength ?? 0))
    }
    for (const check of [...checks, ...ended.splice(0)]) check(view, bounds)
    isCaughtUp = !view.members.some(view.lags)
  })

  /** A follower gets 20 heartbeats in two seconds, and answers them. Timers and apps may cause more. */
  const fallsQuiet = Effect.gen(function* () {
    yield* Effect.repeat(Effect.sleep(aftermathMillis), { until: () => isCaughtUp })
    const count = () =>
      cluster.network.traffic().messages / cluster.nodeIds.length - 10 * (counters.committed + counters.reads)
    const before = count()
    yield* Effect.sleep(2_000)
    if (count() - before > 80)
      fail("Quiet", `each idle node sends ${(count() - before) / 2} messages a second`)
  })

  /** Makes the checks while the faults run, and until the cluster is idle after them. */
  const during = <E>(faults: Effect.Effect<unknown, E>): Effect.Effect<void, E> =>
    Effect.raceFirst(
      Effect.andThen(faults, fallsQuiet),
      Effect.forever(Effect.delay(tick, Outages.tickMillis))
    )

  return { callers, ofCall, ofLease, onAnswer: () => void (answers += 1), onFault: outages.onFault, during }
}

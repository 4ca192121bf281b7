/**
 * Checks that a cluster under mild conditions is useful. Safety and liveness alone would accept a cluster
 * that answers nobody for a while, or needs ten times as long as it should. `Simulation` makes these checks
 * if a plan has `checksProgress`, and `Callers` passes its calls and leases through them.
 *
 * Each check tests a promise of the docs. If it is broken, the run fails with a message that names the page.
 * `ProgressBounds` says how long things may take, and explains _import_ and _goodput_. `Outages` says when a
 * node has an excuse, and explains _down_, _lags_, _behind_ and _stalled_. All times here are those of
 * `Outages`, so they advance in ticks of 100 ms.
 */
import type { NodeId } from "@effect-raft/core/Identity"
import { LogIndex, RaftLog } from "@effect-raft/core/unstable"
import * as Effect from "effect/Effect"
import type * as Nemesis from "./Nemesis.ts"
import * as Outages from "./Outages.ts"
import type { FaultOf, Plan } from "./Plan.ts"
import { aftermathMillis, type Bounds, boundsOf, importBytesOf, leaseMarginPart } from "./ProgressBounds.ts"

/** The properties, and the pages that promise them. */
const docsPages = {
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
type Property = keyof typeof docsPages

/** A check that runs at a tick. */
type Check = (view: Outages.View, bounds: Bounds) => void

/** A call, or the holding of a lease. Only its duration and the message of its error matter here. */
type Operation<R = never> = Effect.Effect<unknown, { readonly message: string }, R>

/** The timeout of a remote client's call, which is the shortest that any caller has. */
const shortestTimeoutMillis = 10_000

/** A call that takes this long has outlasted all timeouts, and counts as hanging. */
const hungMillis = 60_000

/** A call that succeeds within this time needs no check, because `callMillis` is never shorter. */
const fastCallMillis = 1_000

/** An attempt whose message is lost ends after `requestTimeout` (3 seconds), or twice that at a busy node. */
const lostAttemptMillis = 6_000

/** The most that a leader has in flight to one follower: the default of `maxInflightBytes`. */
const maxInflightBytes = 8 * 1024 * 1024

/** For how long the messages of an idle cluster are counted. */
const quietMillis = 2_000

/**
 * The most messages for each node in `quietMillis`. A follower gets 20 heartbeats in that time and answers
 * them, which makes 40, and this allows twice as many.
 */
const maxQuietMessages = 80

/**
 * Timers and applications go on without clients, so each commit or read excuses this many messages for each
 * node.
 */
const messagesPerOperation = 10

export type ProgressChecks = ReturnType<typeof make>

export const make = (target: Nemesis.Target, plan: Plan) => {
  const { cluster, counters, processOf } = target
  const outages = Outages.make(target)
  const { excusedMillis, nowMillis } = outages
  /**
   * For each applied index, the total size of the payloads in the log up to that index. Each tick extends it.
   */
  const logBytesUpTo = [0]
  /**
   * The checks of the calls and leases that have ended since the last tick. They wait for the next tick,
   * because only then does `Outages` know of the fault that may have ended them.
   */
  const deferredChecks: Array<Check> = []
  /** The places in which extra callers have been started. `Callers` adds to it. */
  const callerPlaces = new Set<Outages.Place>()
  /** The number of commands of the extra callers that have been answered. */
  let answers = 0
  /** Whether no member was lagging at the latest tick. */
  let isCaughtUp = false

  const fail = (property: Property, what: string): void => {
    const detail = `at ${nowMillis()} ms, ${what} (docs/${docsPages[property]})`
    cluster.testbed.failures.fail({ property, detail })
  }

  /**
   * Runs one call of a worker, and checks that it ends. Unless it belongs to an import, it must also end in
   * time, and succeed if it has no excuse.
   */
  const ofCall = Effect.fnUntraced(function* (
    place: Outages.Place,
    workers: FaultOf<"Workers">,
    call: Operation
  ) {
    const fromMillis = nowMillis()
    const result = yield* Effect.timeoutOption(Effect.result(call), hungMillis)
    if (result._tag === "None") return fail("Every call ends", `a call at ${place} hangs`)
    const error = result.value._tag === "Failure" ? result.value.failure.message : undefined
    const tookMillis = nowMillis() - fromMillis
    if (importBytesOf(workers) > 0) return
    if (error === undefined && tookMillis < fastCallMillis) return
    deferredChecks.push(({ isDown }) => {
      // An outage during the call, or shortly before it, may have cost it a whole attempt.
      const isDisturbed = excusedMillis(place, fromMillis - lostAttemptMillis) > 0
      const delayMillis = excusedMillis(place, fromMillis) + (isDisturbed ? lostAttemptMillis : 0)
      const allowedMillis = Math.round(boundsOf(plan, fromMillis, nowMillis()).callMillis + delayMillis)
      // A write in a session is retried, so it must survive an outage, unless the caller's own node is down.
      const isRetried =
        workers.hasSessions && workers.writeBytes > 0 && (place === "client" || !isDown(place))
      const mayTimeOut = allowedMillis > shortestTimeoutMillis
      const mayFail = mayTimeOut || (isDisturbed && !isRetried)
      if (tookMillis > allowedMillis || (error !== undefined && !mayFail))
        fail(
          "Small calls",
          `a call at ${place} ended after ${tookMillis} ms, expected its answer within ${allowedMillis} ms: ${error ?? "too late"}`
        )
    })
  })

  /**
   * Runs `hold`, which keeps renewing a lease, and ends only by failing when the lease is lost. That loss
   * fails the run if a renewal should have been answered in time, despite the outages during the lease's last
   * `ttlMillis`.
   */
  const ofLease = Effect.fnUntraced(function* <R>(
    place: Outages.Place,
    ttlMillis: number,
    hold: Operation<R>
  ) {
    const fromMillis = nowMillis()
    const { message } = yield* Effect.orDie(Effect.flip(hold))
    deferredChecks.push(() => {
      const sinceMillis = Math.max(fromMillis, nowMillis() - ttlMillis)
      const outageMillis = excusedMillis(place, sinceMillis - Outages.tickMillis)
      const delayMillis = outageMillis === 0 ? 0 : outageMillis + aftermathMillis
      const slowestRenewalMillis = boundsOf(plan, sinceMillis, nowMillis()).renewalMillis + delayMillis
      if (slowestRenewalMillis < leaseMarginPart * ttlMillis)
        fail("Leases", `a holder at ${place} has lost its lease: ${message}`)
    })
  })

  /**
   * The highest term that is legitimate. An election that had a cause may take any number of terms, so this
   * is `Infinity` from such an election until there is a leader again.
   */
  let maxTerm = 0
  /** No term begins without a cause for an election. */
  const stableLeader: Check = ({ mayElect }) => {
    const term = Math.max(...cluster.nodeIds.map((nodeId) => cluster.state(nodeId).currentTerm))
    if (term > maxTerm && !mayElect) fail("Stable leader", `term ${term} has begun without a cause`)
    if (mayElect || maxTerm === Infinity) maxTerm = cluster.leaders().length === 0 ? Infinity : term
  }

  /**
   * Whether the cluster has no excuse for a lower throughput. A node that is behind is such an excuse if it
   * has callers, because they wait for it. It is also one if it is a member that is catching up, because the
   * leader slows down for that. The leader does not slow down for a node that is simply slower.
   */
  const isAtFullSpeed = ({ behind, isSlow, isStalled, mayElect, members }: Outages.View) => {
    const isHarmless = (id: NodeId) => !callerPlaces.has(id) && (isSlow(id) || !members.includes(id))
    return !isStalled && !mayElect && behind.every(isHarmless)
  }

  /**
   * Makes a check that `total` grows by at least `minPerSecond`, on average over each period of a few
   * seconds. A tick at which nothing is expected discards the current period.
   */
  const makeRateCheck = (
    property: Property,
    total: () => number,
    minPerSecond: (view: Outages.View, bounds: Bounds) => number
  ): Check => {
    /** When the current period has begun. During a warm-up, this is in the future. */
    let startMillis = 0
    let totalAtStart = 0
    /** The growth that is expected of the current period so far. */
    let expected = 0
    return (view, bounds) => {
      const rate = isAtFullSpeed(view) ? minPerSecond(view, bounds) : 0
      // Measure only after a warm-up. At first, even a bad queue answers its callers in time, and even a good
      // sender has not yet opened its window.
      if (rate === 0) startMillis = nowMillis() + aftermathMillis
      expected += (rate * Outages.tickMillis) / 1_000
      const elapsedMillis = nowMillis() - startMillis
      if (elapsedMillis > 0) {
        const periodMillis = aftermathMillis + bounds.renewalMillis
        if (elapsedMillis < periodMillis) return
        const growth = total() - totalAtStart
        if (growth < expected)
          fail(
            property,
            `${elapsedMillis} ms have yielded ${growth}, expected at least ${Math.ceil(expected)}`
          )
      }
      // The period is over or has not begun yet, so count from zero again.
      startMillis = Math.max(startMillis, nowMillis())
      totalAtStart = total()
      expected = 0
    }
  }

  /** During a load spike, the cluster keeps answering commands in time. */
  const goodput = makeRateCheck(
    "Goodput",
    () => answers,
    ({ leader }, bounds) => bounds.spikeGoodput(processOf(leader).handlerMillis)
  )

  /**
   * An import reaches its expected goodput, or else uses a third of the slowest link that it may depend on.
   */
  const importSpeed = makeRateCheck(
    "Import speed",
    () => logBytesUpTo.at(-1)!,
    ({ quorumRate, rateTo }, { importGoodput }) => {
      const slowestLinkRate = Math.min(quorumRate, ...Array.from(callerPlaces, rateTo))
      return Math.min(importGoodput, slowestLinkRate / 3)
    }
  )

  /** For each member that is catching up, by when it must have applied `targetIndex` or stopped lagging. */
  const deadlines = new Map<NodeId, { readonly targetIndex: number; readonly atMillis: number }>()
  /**
   * A member that lags catches up in about three times the time that its link and its handlers need. Its
   * deadline starts anew after it was down, and after an election.
   */
  const catchingUp: Check = (view, { importBytes, renewalMillis }) => {
    const { highestAppliedIndex } = view
    for (const nodeId of view.members) {
      const deadline = deadlines.get(nodeId)
      const appliedIndex = cluster.appliedIndex(nodeId)
      const isDone = !view.lags(nodeId) || appliedIndex >= (deadline?.targetIndex ?? Infinity)
      if (isDone || view.isDown(nodeId) || view.mayElect) {
        deadlines.delete(nodeId)
      } else if (deadline === undefined) {
        const missingBytes = logBytesUpTo[highestAppliedIndex]! - logBytesUpTo[appliedIndex]!
        const transferMillis = (1_000 * (missingBytes + 2 * importBytes)) / view.rateTo(nodeId)
        const applyMillis = (highestAppliedIndex - appliedIndex) * processOf(nodeId).handlerMillis
        // During an import, or if the node is slow, it may never gain on the leader. Then it only has to
        // apply the entries that it is missing now.
        const canGain = importBytes === 0 && !view.isSlow(nodeId)
        deadlines.set(nodeId, {
          targetIndex: canGain ? Infinity : highestAppliedIndex,
          atMillis: nowMillis() + 3 * (transferMillis + applyMillis)
        })
      } else if (nowMillis() > deadline.atMillis + aftermathMillis + renewalMillis) {
        fail(
          "Catching up",
          `${nodeId} is still behind: it has applied ${appliedIndex} of ${highestAppliedIndex} entries`
        )
      }
    }
  }

  /** Each member is sent each entry about once. */
  const sentOnce: Check = ({ highestAppliedIndex, leader, members }) => {
    const { log } = cluster.state(leader)
    const firstUnapplied = LogIndex.plus(LogIndex.zero, highestAppliedIndex + 1)
    const logBytes =
      logBytesUpTo[highestAppliedIndex]! + RaftLog.bytesBetween(log, firstUnapplied, log.lastIndex)
    // Each outage may lose what was in flight, which must then be sent again.
    const resentBytes = outages.count() * Math.min(logBytes, maxInflightBytes)
    // The rest leaves room for heartbeats and for the encoding around the payloads.
    const allowedBytes = 1_000_000 + 2 * logBytes + resentBytes
    for (const to of members) {
      const sentBytes = cluster.network.traffic({ to, tag: "AppendEntries" }).bytes
      if (sentBytes > allowedBytes)
        fail("Sent once", `${sentBytes} bytes were sent to ${to}, for a log of ${logBytes} bytes`)
    }
  }

  /** No node holds much more than `maxUncommittedBytes` of entries that it has not applied. */
  const boundedBacklog: Check = ({ members }) => {
    for (const nodeId of members.filter(cluster.isRunning)) {
      const { config, log } = cluster.state(nodeId)
      // Leave out the newest entries. They may have been in flight when the node asked the leader to send no
      // more, and those come on top of the limit, however large they are.
      const lastCounted = LogIndex.plus(log.lastIndex, -2 * config.maxInflightEntries)
      const bytes = RaftLog.bytesBetween(log, LogIndex.plus(cluster.appliedIndex(nodeId), 1), lastCounted)
      if (bytes > 2 * config.maxUncommittedBytes)
        fail("Bounded backlog", `${nodeId} holds ${bytes} bytes that it has not applied`)
    }
  }

  const regularChecks = [stableLeader, goodput, importSpeed, catchingUp, sentOnce, boundedBacklog]
  const tick = Effect.sync(() => {
    const bounds = boundsOf(plan, nowMillis(), nowMillis())
    const view = outages.update(bounds)
    while (logBytesUpTo.length <= view.highestAppliedIndex) {
      const entry = cluster.appliedAt(LogIndex.plus(LogIndex.zero, logBytesUpTo.length))
      logBytesUpTo.push(logBytesUpTo.at(-1)! + (entry?.payload.byteLength ?? 0))
    }
    const dueChecks = deferredChecks.splice(0)
    for (const check of [...regularChecks, ...dueChecks]) check(view, bounds)
    isCaughtUp = !view.members.some(view.lags)
  })

  /**
   * The messages for each node so far, less those that commits and reads excuse. Only its growth has a
   * meaning.
   */
  const countIdleMessages = () => {
    const messagesPerNode = cluster.network.traffic().messages / cluster.nodeIds.length
    return messagesPerNode - messagesPerOperation * (counters.committed + counters.reads)
  }

  /** Waits until all members have caught up, and checks that the cluster then sends little but heartbeats. */
  const fallsQuiet = Effect.gen(function* () {
    yield* Effect.repeat(Effect.sleep(aftermathMillis), { until: () => isCaughtUp })
    const before = countIdleMessages()
    yield* Effect.sleep(quietMillis)
    const messages = countIdleMessages() - before
    if (messages > maxQuietMessages)
      fail("Quiet", `each idle node sends ${messages / (quietMillis / 1_000)} messages a second`)
  })

  /** Runs `faults`, and makes the checks at each tick, until the cluster is idle after the faults. */
  const during = <E>(faults: Effect.Effect<unknown, E>): Effect.Effect<void, E> =>
    Effect.raceFirst(
      Effect.andThen(faults, fallsQuiet),
      Effect.forever(Effect.delay(tick, Outages.tickMillis))
    )

  const onAnswer = (): void => {
    answers += 1
  }

  return { callers: callerPlaces, ofCall, ofLease, onAnswer, onFault: outages.onFault, during }
}

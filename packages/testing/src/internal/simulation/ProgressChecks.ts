/**
 * Checks that a cluster under mild conditions is useful. Safety and liveness alone would accept a cluster
 * that answers nobody for a while, or needs ten times as long as it should. `Simulation` makes these checks
 * if a plan has `checksProgress`, and `Callers` passes its calls and leases through them. This file judges
 * those calls and leases, and the idle cluster at the end. `TickChecks` judges the cluster as a whole.
 *
 * Each check tests a promise of the docs. If it is broken, the run fails with a message that names the page.
 * `ProgressBounds` says how long things may take, and explains _import_ and _goodput_. `Outages` says when a
 * node has an excuse, and explains _down_, _lags_, _behind_, _stalled_ and _throttle_. All times here are
 * those of `Outages`, so they advance in ticks of 100 ms.
 */
import { LogIndex } from "@effect-raft/core/unstable"
import * as Effect from "effect/Effect"
import type * as Nemesis from "./Nemesis.ts"
import * as Outages from "./Outages.ts"
import type { FaultOf, Plan } from "./Plan.ts"
import { aftermathMillis, boundsOf, importBytesOf, leaseMarginPart } from "./ProgressBounds.ts"
import * as TickChecks from "./TickChecks.ts"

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
  "Bounded backlog": "concepts/slow-hosts.md#a-follower-that-applies-slowly",
  Quiet: "concepts/timeouts.md#the-election-timeout"
}
type Property = keyof typeof docsPages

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

export interface ProgressChecks {
  /** Runs `faults`, and makes the checks at each tick, until the cluster is idle after the faults. */
  readonly during: <E>(faults: Effect.Effect<unknown, E>) => Effect.Effect<void, E>
  /**
   * Runs one call of a worker, and checks that it ends. Unless it belongs to an import, it must also end in
   * time, and succeed if it has no excuse.
   */
  readonly runCall: (
    place: Outages.Place,
    workers: FaultOf<"Workers">,
    call: Operation
  ) => Effect.Effect<void>
  /**
   * Runs `hold`, which keeps renewing a lease, and ends only by failing when the lease is lost. That loss
   * fails the run if a renewal should have been answered in time, despite the outages during the lease's last
   * `ttlMillis`.
   */
  readonly runLease: <R>(
    place: Outages.Place,
    ttlMillis: number,
    hold: Operation<R>
  ) => Effect.Effect<void, never, R>
  /** Notes that extra callers have been started in this place. */
  readonly addCallerPlace: (place: Outages.Place) => void
  /** Counts a command of the extra callers that has been answered. */
  readonly onAnswer: () => void
  readonly onFault: Outages.Outages["onFault"]
}

export const make = (target: Nemesis.Target, plan: Plan): ProgressChecks => {
  const { cluster, counters } = target
  const outages = Outages.make(target)
  const { excusedMillis, nowMillis, throttledMillis } = outages
  /**
   * For each applied index, the total size of the payloads in the log up to that index. Each tick extends it.
   */
  const logBytesUpTo = [0]
  /**
   * The checks of the calls and leases that have ended since the last tick. They wait for the next tick,
   * because only then does `Outages` know of the fault that may have ended them.
   */
  const deferredChecks: Array<TickChecks.Check> = []
  const callerPlaces = new Set<Outages.Place>()
  let answerCount = 0
  /** Whether no member was lagging at the latest tick. */
  let isCaughtUp = false

  const fail = (property: Property, what: string): void => {
    const detail = `at ${nowMillis()} ms, ${what} (docs/${docsPages[property]})`
    cluster.testbed.failures.fail({ property, detail })
  }

  const runCall = Effect.fnUntraced(function* (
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
    deferredChecks.push((view) => {
      const { allowedMillis, mayFail } = allowanceForCall(view, place, workers, fromMillis)
      if (tookMillis > allowedMillis || (error !== undefined && !mayFail))
        fail(
          "Small calls",
          `a call at ${place} ended after ${tookMillis} ms, expected its answer within ${allowedMillis} ms: ${error ?? "too late"}`
        )
    })
  })

  /** How long a call that began at `fromMillis` may have taken, and whether it has an excuse for failing. */
  const allowanceForCall = (
    { isDown }: Outages.View,
    place: Outages.Place,
    workers: FaultOf<"Workers">,
    fromMillis: number
  ) => {
    // An outage during the call, or shortly before it, may have cost it a whole attempt.
    const isDisturbed = excusedMillis(place, fromMillis - lostAttemptMillis) > 0
    const delayMillis = excusedMillis(place, fromMillis) + (isDisturbed ? lostAttemptMillis : 0)
    const { callMillis, handlersAheadMillis } = boundsOf(plan, fromMillis, nowMillis())
    // A leader that throttles rests after each handler for as long as the handler took, so for at most half
    // of the time.
    const restMillis = Math.min(handlersAheadMillis, throttledMillis(fromMillis) / 2)
    const allowedMillis = Math.round(callMillis + delayMillis + restMillis)
    // A write in a session is retried, so it must survive an outage, unless the caller's own node is down.
    const isRetried = workers.hasSessions && workers.writeBytes > 0 && (place === "client" || !isDown(place))
    const mayTimeOut = allowedMillis > shortestTimeoutMillis
    return { allowedMillis, mayFail: mayTimeOut || (isDisturbed && !isRetried) }
  }

  const runLease = Effect.fnUntraced(function* <R>(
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

  const regularChecks = TickChecks.make({
    target,
    outages,
    logBytesUpTo,
    callerPlaces,
    answerCount: () => answerCount,
    fail
  })

  const extendLogBytes = (lastIndex: number): void => {
    while (logBytesUpTo.length <= lastIndex) {
      const entry = cluster.appliedAt(LogIndex.plus(LogIndex.zero, logBytesUpTo.length))
      logBytesUpTo.push(logBytesUpTo.at(-1)! + (entry?.payload.byteLength ?? 0))
    }
  }

  const tick = Effect.sync(() => {
    const bounds = boundsOf(plan, nowMillis(), nowMillis())
    const view = outages.advance(bounds)
    extendLogBytes(view.highestAppliedIndex)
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

  const during = <E>(faults: Effect.Effect<unknown, E>): Effect.Effect<void, E> =>
    Effect.raceFirst(
      Effect.andThen(faults, fallsQuiet),
      Effect.forever(Effect.delay(tick, Outages.tickMillis))
    )

  const onAnswer = (): void => {
    answerCount += 1
  }

  const addCallerPlace = (place: Outages.Place): void => {
    callerPlaces.add(place)
  }

  return { runCall, runLease, addCallerPlace, onAnswer, onFault: outages.onFault, during }
}

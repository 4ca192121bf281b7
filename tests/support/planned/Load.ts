/**
 * The load under which `Matrix.ts` runs a planned operation: callers of every kind that keep writing and
 * reading, and the checks of what they have seen.
 *
 * A caller reaches the cluster in one of three ways, each with and without a session:
 *
 * - A _local_ caller runs in the process of a node, and can call only that node.
 * - A _direct_ caller is a remote client that knows all members.
 * - A _balanced_ caller is a remote client that can reach the nodes only through a load balancer.
 *
 * Callers with a session also follow a stream of the number of writes, and in the key-value store they hold a
 * lock. A storage engine has only local callers without a session.
 *
 * A failed call or check does not end the run. It adds a sentence to `problems`, which the test expects to
 * stay empty.
 */
import { RaftClientTransport } from "@effect-raft/core/RaftClientTransport"
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import * as Random from "effect/Random"
import * as Stream from "effect/Stream"
import { balancer, behindBalancer } from "./ClientLinks.ts"
import { type Caller, type Failure, type Running, schedulesTimerAndJob } from "./States.ts"

/** How many writes each caller of a storage engine makes concurrently, because an engine has few callers. */
const writersPerEngineCaller = 5
const maxReadPauseMillis = 300
/** With fewer successful writes than this for each caller, on average, the run would prove too little. */
const minWritesPerCaller = 5

interface NamedCaller extends Caller {
  /** The kind of caller, such as "direct with a session". Several callers can have the same name. */
  readonly name: string
  /** The node in whose process a local caller runs. A remote caller has none. */
  readonly homeNode?: string
  /** An idle caller writes only at the worst moment: just before a node closes its connections. */
  readonly isIdle?: boolean
}

const hasSession = ({ name }: NamedCaller) => name.endsWith("session")
const isBalanced = ({ name }: NamedCaller) => name.startsWith("balanced")

/** What the callers have been told so far. */
interface Observations {
  /** The id of the latest write that has begun. */
  lastWriteId: number
  /** The number of writes that have succeeded. */
  acknowledgedWrites: number
  /** For the id of each write that has ended, how many times it may have been applied: [1], [0] or [0, 1]. */
  readonly allowedTimes: Map<number, ReadonlyArray<number>>
  /** For each caller that follows a stream, the latest number of writes that the stream has emitted. */
  readonly streamedCounts: Map<NamedCaller, number>
  readonly problems: Set<string>
}

/**
 * Starts the callers, which run until the Scope closes. Each pauses for a random time before each call; for a
 * write, that is at most `maxWritePauseMillis`.
 */
export const start = Effect.fnUntraced(function* (
  running: Running,
  options: {
    readonly members: ReadonlyArray<string>
    readonly transport: RaftClientTransport["Service"]
    readonly maxWritePauseMillis: number
    readonly problems: Set<string>
  }
) {
  const { cluster, jobs } = running
  const { maxWritePauseMillis, members, problems, transport } = options

  /** The nodes that the balancer uses, and whose local callers make calls. See `takeOut` and `putBack`. */
  const nodesInService = new Set(members)
  /**
   * The nodes that have ever been taken out. Their local callers' streams and locks are not started again.
   */
  const nodesEverTakenOut = new Set<string>()
  const isInService = ({ homeNode }: NamedCaller) => homeNode === undefined || nodesInService.has(homeNode)
  const wasEverTakenOut = ({ homeNode }: NamedCaller) =>
    homeNode !== undefined && nodesEverTakenOut.has(homeNode)
  // A balancer without a healthy backend tries all of them.
  const backends = () => (nodesInService.size === 0 ? members : Array.from(nodesInService))

  const callers = yield* connectAll(running, members, transport, backends)
  // One read shows that each caller can reach the cluster before the load begins.
  yield* cluster.drive(Effect.forEach(callers, ({ count }) => count, { concurrency: "unbounded" }))

  const seen: Observations = {
    lastWriteId: 0,
    acknowledgedWrites: 0,
    allowedTimes: new Map(),
    streamedCounts: new Map(),
    problems
  }
  const idleCallersLatch = yield* Latch.make()
  /** The number of calls in progress, by the caller's `homeNode`. Remote callers count under `undefined`. */
  const pendingCalls = new Map<string | undefined, number>()
  /** Set by `check`, after which no new write or read begins. */
  let isOver = false

  /** Forks a loop that runs `pause` and then `call`. It skips the call while the caller is out of service. */
  const keepCalling = (caller: NamedCaller, call: Effect.Effect<unknown>, pause: Effect.Effect<void>) =>
    Effect.gen(function* () {
      yield* pause
      if (isOver || !isInService(caller)) return
      const { homeNode } = caller
      pendingCalls.set(homeNode, (pendingCalls.get(homeNode) ?? 0) + 1)
      yield* call
      pendingCalls.set(homeNode, pendingCalls.get(homeNode)! - 1)
    }).pipe(Effect.forever, Effect.forkScoped)

  /** Forks a stream or a lock. Its failure is a problem, unless the caller's own node has been taken out. */
  const keepOpen = (caller: NamedCaller, problem: string, effect: Effect.Effect<unknown, Failure>) =>
    Effect.forkScoped(
      Effect.catch(effect, (error) =>
        wasEverTakenOut(caller) ? Effect.void : reportFailure(seen, caller, problem, error)
      )
    )

  for (const [index, caller] of callers.entries()) {
    const write = writeOnce(seen, caller, isInService)
    if (caller.isIdle === true) {
      yield* keepCalling(caller, write, idleCallersLatch.await)
    } else {
      const isOfEngine = caller.counts === undefined
      const writers = isOfEngine ? writersPerEngineCaller : 1
      yield* Effect.replicateEffect(keepCalling(caller, write, randomPause(maxWritePauseMillis)), writers)
    }

    // A balanced caller without a session does not read. If a stopping node refused one of its reads, the
    // client would leave that node, and we would not learn whether a write fails there.
    if (!isBalanced(caller) || hasSession(caller))
      yield* keepCalling(caller, readOnce(seen, caller, isInService), randomPause(maxReadPauseMillis))

    if (!hasSession(caller)) continue
    seen.streamedCounts.set(caller, 0)
    yield* keepOpen(caller, "a stream failed", followCounts(seen, caller))
    if (caller.holdLock !== undefined)
      yield* keepOpen(caller, "a lock was lost", caller.holdLock(`lock-${index}`))
  }

  const check = Effect.gen(function* () {
    isOver = true
    const haveCallsEnded = () => Array.from(pendingCalls.values()).every((count) => count === 0)
    yield* cluster.until("all calls have ended", haveCallsEnded, { within: "1 minute" })
    // Give the timers and jobs of the last writes time to run.
    yield* cluster.advance(1500)
    const appliedIds = yield* cluster.drive(callers.find(isInService)!.ids)

    checkWrites(seen, appliedIds, jobs)
    // Each stream that is still open must have arrived at the final number of writes.
    for (const [caller, count] of seen.streamedCounts)
      if (!wasEverTakenOut(caller) && count !== appliedIds.length)
        problems.add(`${caller.name}: a stream has a gap`)
    if (seen.acknowledgedWrites < minWritesPerCaller * callers.length)
      problems.add(`only ${seen.acknowledgedWrites} writes were made`)
  })

  return {
    /** Ends the calls, and compares the final state with what the callers were told. */
    check,
    /**
     * Makes the idle callers write now. It yields a few times, so that their fibers can send the requests.
     */
    wakeIdleCallers: Effect.andThen(
      idleCallersLatch.release,
      Effect.replicateEffect(Effect.yieldNow, 5, { discard: true })
    ),
    /**
     * Does what an operator must do before a node is stopped or removed: its local callers begin no more
     * calls, and the balancer sends it no new connections.
     */
    takeOut: (nodeId: string) =>
      Effect.suspend(() => {
        nodesInService.delete(nodeId)
        nodesEverTakenOut.add(nodeId)
        // A stopping node finishes the pending calls of its local callers itself, but only if it has state
        // machines, and only through a leader that keeps running. So with a storage engine or a single voter,
        // we wait for those calls here.
        const hasStateMachines = running.remote !== undefined
        const nodeFinishesCalls = hasStateMachines && members.length > 1
        const mayStop = () => nodeFinishesCalls || (pendingCalls.get(nodeId) ?? 0) === 0
        return cluster.until(`${nodeId} has no calls`, mayStop)
      }),
    /** Lets the node's local callers call again, and the balancer use the node again. */
    putBack: (nodeId: string): void => {
      nodesInService.add(nodeId)
    }
  }
})

/** Creates every kind of caller that this kind of state supports. */
const connectAll = Effect.fnUntraced(function* (
  { local, remote }: Running,
  members: ReadonlyArray<string>,
  transport: RaftClientTransport["Service"],
  backends: () => ReadonlyArray<string>
) {
  const callers: Array<NamedCaller> = []
  for (const homeNode of members)
    for (const [name, connect] of Object.entries(local))
      callers.push({ name, homeNode, ...(yield* connect(homeNode)) })
  if (remote === undefined) return callers

  for (const withSession of [false, true]) {
    const suffix = withSession ? " with a session" : ""
    const connectDirect = Effect.provideService(remote(members, withSession), RaftClientTransport, transport)
    callers.push({ name: `direct${suffix}`, ...(yield* connectDirect) })
    // With one hash for each member, every node gets balanced callers.
    for (const hash of members.keys()) {
      const connectBalanced = Effect.suspend(() =>
        Effect.provideService(
          remote([balancer], withSession),
          RaftClientTransport,
          behindBalancer(transport, backends, hash)
        )
      )
      callers.push({ name: `balanced${suffix}`, ...(yield* connectBalanced) })
      if (!withSession) callers.push({ name: "balanced and idle", isIdle: true, ...(yield* connectBalanced) })
    }
  }
  return callers
})

const randomPause = (maxMillis: number) => Effect.flatMap(Random.nextBetween(1, maxMillis), Effect.sleep)

const reportFailure = ({ problems }: Observations, caller: NamedCaller, problem: string, error: Failure) =>
  Effect.sync(() => {
    problems.add(`${caller.name}: ${problem}: ${error.message}`)
  })

/** Writes a new id, and records what the reply says about how many times the write was applied. */
const writeOnce = (seen: Observations, caller: NamedCaller, isInService: (caller: NamedCaller) => boolean) =>
  Effect.suspend(() => {
    seen.lastWriteId += 1
    const id = seen.lastWriteId
    return Effect.matchEffect(caller.write(id), {
      onSuccess: () =>
        Effect.sync(() => {
          seen.allowedTimes.set(id, [1])
          seen.acknowledgedWrites += 1
        }),
      onFailure: (error) => {
        const hadNoEffect = error.outcome === "none"
        seen.allowedTimes.set(id, hadNoEffect ? [0] : [0, 1])
        // A local caller has no other node to turn to, so its write may fail once its node has been taken
        // out. Even then, the error must say that the write had no effect, so that it is safe to send again.
        if (hadNoEffect && !isInService(caller)) return Effect.void
        return reportFailure(seen, caller, "a write failed", error)
      }
    })
  })

/**
 * Reads the number of writes, which must be at least the number that had succeeded before the read began. The
 * read may fail only for a local caller whose node has been taken out.
 */
const readOnce = (seen: Observations, caller: NamedCaller, isInService: (caller: NamedCaller) => boolean) =>
  Effect.suspend(() => {
    const acknowledgedBefore = seen.acknowledgedWrites
    return Effect.matchEffect(caller.count, {
      onSuccess: (count) =>
        Effect.sync(() => {
          if (count < acknowledgedBefore) seen.problems.add(`${caller.name}: a read was stale`)
        }),
      onFailure: (error) =>
        isInService(caller) ? reportFailure(seen, caller, "a read failed", error) : Effect.void
    })
  })

/** Follows the caller's stream of the number of writes, which must never decrease. */
const followCounts = ({ problems, streamedCounts }: Observations, caller: NamedCaller) =>
  Stream.runForEach(caller.counts!, (count) =>
    Effect.sync(() => {
      if (count < streamedCounts.get(caller)!) problems.add(`${caller.name}: a stream went back`)
      streamedCounts.set(caller, count)
    })
  )

/**
 * Checks that each write was applied as many times as its reply allows. If an applied write has scheduled a
 * timer and a job, the timer must have fired exactly once, and the job must have run at least once.
 */
const checkWrites = (
  { allowedTimes, problems }: Observations,
  appliedIds: ReadonlyArray<number>,
  startedJobs: Running["jobs"]
): void => {
  const occurrences = Map.groupBy(appliedIds, (id) => id)
  const timesApplied = (id: number) => occurrences.get(id)?.length ?? 0
  for (const [id, allowed] of allowedTimes) {
    const times = timesApplied(id)
    if (!allowed.includes(times))
      problems.add(`a write was applied ${times} times instead of ${allowed.join(" or ")}`)

    if (startedJobs === undefined || !schedulesTimerAndJob(id) || times === 0) continue
    // The timer writes the negated id.
    if (timesApplied(-id) !== 1) problems.add("a timer did not fire exactly once")
    if (!startedJobs.includes(id)) problems.add("a job did not run")
  }
}

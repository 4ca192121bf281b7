/**
 * Whether a node is up to date, and whether its disk and its clock are working. Streams, the status and the
 * metrics all rely on this module.
 *
 * The _lag_ is the age of the applied state: the time since the last contact with a leader whose commit index
 * this node has applied. So it grows without a leader, and also while a follower hears from the leader but
 * does not keep up, for whatever reason. The limits exclude process pauses, after which the leader's messages
 * are still waiting in a socket.
 */
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import { Lagging, NoLeader, removed } from "../errors/Unavailable.ts"
import type { Event } from "../consensus/Event.ts"
import { countsAsVoter, type NodeState } from "../consensus/NodeState.ts"
import * as Removal from "../consensus/Removal.ts"
import * as SlowDisk from "../consensus/SlowDisk.ts"
import * as StepDown from "../consensus/StepDown.ts"
import * as Timestamps from "../consensus/Timestamps.ts"
import { isVoter } from "../model/Membership.ts"
import { describeClock, describeHealth, type Health } from "../model/NodeStatus.ts"
import type { PauseDetector } from "../model/PauseDetector.ts"
import type { Turn } from "./RaftTrace.ts"
import { Backlog } from "./Backlog.ts"
import * as Slowness from "./Slowness.ts"

/**
 * The limit for the lag and for the age of a write that is waiting for fsync, in election timeouts. An
 * election takes less time than this.
 */
const limitInElectionTimeouts = 4

/** How often the warning about a wrong clock is repeated. */
const clockWarningIntervalMillis = 3_600_000

export interface Sources {
  readonly state: () => NodeState
  readonly appliedIndex: () => number
  /**
   * The applied index, or a higher one while the application keeps answering reads despite an entry that it
   * has postponed.
   */
  readonly readableIndex: () => number
  readonly isChecked: () => boolean
  readonly nowMillis: () => number
  readonly wallMillis: () => number
  readonly pauses: PauseDetector
}

/**
 * Returns the node's health state and a description, which is logged whenever the state changes. If it
 * returns `undefined`, nothing is logged.
 */
export type Report = (health: Health) => { readonly state: string; readonly text: string } | undefined

const reportOfRaft: Report = (health) => ({ state: health.state, text: describeHealth(health) })

export type HealthMonitor = ReturnType<typeof make>

export const make = (node: Sources) => {
  const { commitIndex, config, durability, startMillis } = node.state()
  const { electionTimeoutMillis } = config
  const limitMillis = limitInElectionTimeouts * electionTimeoutMillis
  const resolutionMillis = electionTimeoutMillis / 10
  /** Entries that a leader has reported as committed. */
  const unapplied = new Backlog(resolutionMillis, node.readableIndex)
  unapplied.add(commitIndex, Number.NEGATIVE_INFINITY)
  /** Writes to the log, by sequence number. */
  const unflushed = new Backlog(resolutionMillis, () => node.state().durability.durableSeq)
  unflushed.add(durability.lastSeq, startMillis)
  /**
   * When this node last had contact with a quorum as the leader of an earlier term. `NodeState` does not keep
   * this.
   */
  let quorumContactMillis = Number.NEGATIVE_INFINITY
  let wasOutdated = false
  let outdated = Deferred.makeUnsafe<never, NoLeader | Lagging>()
  /** The duration of the last write to the log, including its fsync. */
  let fsyncMillis = 0
  /** The duration of the slowest write since the last check. */
  let slowestWriteMillis = 0
  /** The state differs from a voter's, and no majority shares it. The consistency check sets this flag. */
  let isDiverged = false
  /** Whether the node may be ready although it has not been checked yet. Set by the startup check. */
  let isCheckHeldUp = (): boolean => false

  const isChecking = (): boolean => !node.isChecked() && !isCheckHeldUp()

  const ranSince = (sinceMillis: number, nowMillis: number): number =>
    nowMillis - sinceMillis - node.pauses.pausedSince(sinceMillis, nowMillis)

  const contactMillis = (state: NodeState, nowMillis: number): number =>
    Math.max(quorumContactMillis, StepDown.lastContactMillis(state, nowMillis))

  /** The latest time for which this node has applied everything that was committed by then. */
  const upToDateMillis = (nowMillis: number): number =>
    unapplied.sinceMillis() ?? contactMillis(node.state(), nowMillis)

  const hasContact = (): boolean => {
    const nowMillis = node.nowMillis()
    return ranSince(contactMillis(node.state(), nowMillis), nowMillis) <= limitMillis
  }

  const lagProblem = (): NoLeader | Lagging | undefined => {
    if (Removal.isRemoved(node.state())) return removed
    const nowMillis = node.nowMillis()
    const ageMillis = ranSince(upToDateMillis(nowMillis), nowMillis)
    // Hysteresis: otherwise a node whose lag is near the limit would keep accepting streams and then closing
    // them.
    wasOutdated = ageMillis > (wasOutdated ? limitMillis / 2 : limitMillis)
    if (!wasOutdated) return undefined
    return unapplied.sinceMillis() === undefined || !hasContact()
      ? new NoLeader({ waitedMillis: limitMillis })
      : new Lagging({ appliedIndex: node.appliedIndex(), commitIndex: unapplied.end })
  }

  /** The total duration of process pauses that were not caused by the disk. */
  const pausedMillis = (): number => node.pauses.ownTotalAt(node.nowMillis())

  /** The age of the applied state; infinite if the node has not been up to date since it started. */
  const lagMillis = (): number => {
    const nowMillis = node.nowMillis()
    return nowMillis - upToDateMillis(nowMillis)
  }

  /** Why the node must not serve streams now. A node that has just started has `limitMillis` to catch up. */
  const whyOutdated = (): NoLeader | Lagging | undefined =>
    node.nowMillis() - startMillis > limitMillis ? lagProblem() : undefined

  const current = (): Health => {
    const nowMillis = node.nowMillis()
    const ageMillis = lagMillis()
    const unflushedMillis = ranSince(unflushed.sinceMillis() ?? nowMillis, nowMillis)
    const state = node.state()
    const ready = whyNotVoting(state) ?? "Healthy"
    const upToDate = isDiverged ? "Diverged" : isChecking() ? "Checking" : ready
    const wallMillis = node.wallMillis()
    const aheadOfOwnClockMillis = Timestamps.current(state, { nowMillis, wallMillis }) - wallMillis
    const isStalled = unflushedMillis > Math.max(limitMillis, SlowDisk.stallTimeoutMillis(state, nowMillis))
    return {
      // A contradiction and a stalled disk are reported first, because they cause the other problems.
      state: state.contradiction
        ? "Contradicted"
        : isStalled
          ? "DiskStalled"
          : (lagProblem()?._tag ?? upToDate),
      lagMillis: Number.isFinite(ageMillis) ? Math.round(ageMillis) : null,
      unflushedMillis: Math.round(unflushedMillis),
      fsyncMillis: Math.round(fsyncMillis * 1000) / 1000,
      clockSkewSeconds: state.clockSkewSeconds,
      logAheadSeconds: Math.trunc(aheadOfOwnClockMillis / 1000) + state.clockSkewSeconds
    }
  }

  /**
   * Fails the fibers waiting in {@link untilOutdated}. Logs when the node falls behind or its disk stalls, and
   * when it recovers.
   */
  const run = Effect.fnUntraced(function* (report: Report = reportOfRaft) {
    const warnOfClock = makeClockWarning(node.nowMillis)
    let logged = "Healthy"
    yield* Effect.sleep(limitMillis)
    const warnOfSlowness = Slowness.makeWarnings(electionTimeoutMillis, pausedMillis)
    while (true) {
      yield* Effect.sleep(electionTimeoutMillis)
      const reason = whyOutdated()
      if (reason !== undefined) {
        const waiting = outdated
        outdated = Deferred.makeUnsafe()
        yield* Deferred.fail(waiting, reason)
      }
      const health = current()
      yield* warnOfClock(health)
      const warning = warnOfSlowness(slowestWriteMillis)
      slowestWriteMillis = 0
      yield* warning
      const reported = report(health)
      // Lost connections and elections have their own log lines.
      if (reported === undefined || reported.state === logged || health.state === "NoLeader") continue
      logged = reported.state
      const indexes = `applied index ${node.appliedIndex()}, the leader's commit index ${unapplied.end}`
      yield* reported.state === "Healthy"
        ? Effect.logInfo(`This node is healthy again (${indexes})`)
        : logProblem(health, `${reported.text} (${indexes})`)
    }
  })

  return {
    onTurn: ({ after, before, events, nowMillis }: Turn): void => {
      if (before.role._tag === "Leader" && after.role._tag !== "Leader")
        quorumContactMillis = contactMillis(before, nowMillis)
      let committed: number = after.commitIndex
      if (after.role._tag === "Follower")
        for (const event of events) committed = Math.max(committed, leaderCommitIn(event, after))
      // These entries may have been committed at any time since the previous contact.
      if (committed > unapplied.end) unapplied.add(committed, contactMillis(before, nowMillis))
      const { lastSeq } = after.durability
      if (lastSeq > unflushed.end) unflushed.add(lastSeq, nowMillis)
    },
    /**
     * A write to the log took `writeMillis`, not counting the `pausedMillis` for which the process was
     * paused.
     */
    onWritten: (writeMillis: number, pausedMillis: number): void => {
      fsyncMillis = writeMillis
      // Up to a tick of each pause goes unnoticed, which may be five times the part that was detected. The
      // disk must not be blamed for that.
      if (writeMillis > 10 * pausedMillis) slowestWriteMillis = Math.max(slowestWriteMillis, writeMillis)
    },
    /**
     * The time that this node's own pauses and its slow disk may have cost a call that began at
     * `sinceMillis`.
     */
    slownessSince: (sinceMillis: number, nowMillis: number): number => {
      const state = node.state()
      const diskMillis = SlowDisk.stallTimeoutMillis(state, nowMillis) - electionTimeoutMillis
      return node.pauses.pausedSince(sinceMillis, nowMillis) + diskMillis
    },
    /** The highest commit index that a leader has reported. It may be beyond the end of this node's log. */
    leaderCommitIndex: (): number => unapplied.end,
    /** Fails when {@link whyOutdated} has a reason, at most an election timeout late. */
    untilOutdated: Effect.suspend((): Effect.Effect<never, NoLeader | Lagging> => {
      const reason = whyOutdated()
      return reason === undefined ? Deferred.await(outdated) : Effect.fail(reason)
    }),
    isChecking,
    isDiverged: () => isDiverged,
    setDiverged: (given: boolean) => void (isDiverged = given),
    setCheckHeldUp: (given: () => boolean) => void (isCheckHeldUp = given),
    current,
    lagMillis,
    pausedMillis,
    whyOutdated,
    run
  }
}

/**
 * Why a node that is meant to vote does not count toward a majority. A rollout must not move on to the next
 * node until this one counts.
 */
export const whyNotVoting = (state: NodeState): "WrongStore" | "Joining" | undefined => {
  const { membership, self } = state
  if (isVoter(membership, self)) return countsAsVoter(state, self) ? undefined : "WrongStore"
  return membership.learners.some(({ autoPromote, id }) => id === self && autoPromote) ? "Joining" : undefined
}

/** After a join or a restart, it is normal for catching up and checking a large state to take a while. */
const logProblem = (health: Health, text: string): Effect.Effect<void> =>
  health.state === "Checking" ||
  health.state === "Joining" ||
  (health.state === "Lagging" && health.lagMillis === null)
    ? Effect.logInfo(`This node is not ready yet: ${text}`)
    : Effect.logWarning(`This node is unhealthy: ${text}`)

/**
 * Warns only after two checks in a row find a problem: after a pause, a leader gets stale clock readings from
 * queued messages.
 */
const makeClockWarning = (nowMillis: () => number) => {
  let dueMillis: number | undefined
  return (health: Health): Effect.Effect<void> => {
    const problem = describeClock(health)
    if (problem === undefined) dueMillis = undefined
    else if (dueMillis === undefined) dueMillis = nowMillis()
    else if (nowMillis() >= dueMillis) {
      dueMillis = nowMillis() + clockWarningIntervalMillis
      return Effect.logWarning(`The time is wrong on this node: ${problem}`)
    }
    return Effect.void
  }
}

/**
 * The commit index that the leader reports, or 0. A follower's own commit index stops at the end of its log.
 */
const leaderCommitIn = (event: Event, { currentTerm, role }: NodeState): number => {
  if (event._tag !== "Received" || role._tag !== "Follower" || event.from !== role.leader) return 0
  const { message } = event
  if (message.term !== currentTerm) return 0
  if (message._tag === "AppendEntries" || message._tag === "CommitNotice") return message.leaderCommit
  return message._tag === "InstallSnapshot" ? message.snapshot.lastIndex : 0
}

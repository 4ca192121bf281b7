/**
 * Monitors whether a node is up to date, and whether its disk and its clock are working. The status and the
 * metrics show the result, and `HealthLog` logs changes. A node that is not up to date also ends its streams,
 * such as live queries, so that subscribers don't keep relying on an old state.
 *
 * The _lag_ is the age of the applied state: the time since the last contact with a leader whose commit index
 * this node has applied. So it grows while there is no leader, and also while a follower hears from the
 * leader but does not keep up, for whatever reason. A node whose lag is above the limit is _outdated_.
 *
 * Time in which the process was paused does not count towards the limits. After a pause, the leader's
 * messages are still waiting in a socket, and the node would seem outdated only because it has not read them
 * yet.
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
import type { Health } from "../model/NodeStatus.ts"
import type { PauseDetector } from "../model/PauseDetector.ts"
import type { Turn } from "./RaftTrace.ts"
import { Backlog } from "./Backlog.ts"
import * as HealthLog from "./HealthLog.ts"
import * as Slowness from "./Slowness.ts"

/**
 * The limit for the lag and for the age of a write that is waiting for fsync, in election timeouts. An
 * election takes less time than this, so a change of leader does not make the nodes outdated.
 */
const limitInElectionTimeouts = 4

/** A time before all others. An age that is measured from it is infinite, and so above every limit. */
const longAgoMillis = Number.NEGATIVE_INFINITY

/** What the monitor reads from its node. */
export interface Sources {
  readonly state: () => NodeState
  readonly appliedIndex: () => number
  /**
   * The applied index, or a higher one while the application keeps answering reads despite an entry that it
   * has postponed.
   */
  readonly readableIndex: () => number
  /** Whether the node has passed the start check, which verifies the state with which it started. */
  readonly isChecked: () => boolean
  /** The monotonic clock. */
  readonly nowMillis: () => number
  readonly wallMillis: () => number
  readonly pauses: PauseDetector
}

export type HealthMonitor = ReturnType<typeof make>

export const make = (node: Sources) => {
  const { commitIndex, config, durability, startMillis } = node.state()
  const { electionTimeoutMillis } = config
  const limitMillis = limitInElectionTimeouts * electionTimeoutMillis
  /** The precision with which the two backlogs measure an age. */
  const resolutionMillis = electionTimeoutMillis / 10

  /** The entries that are known to be committed, but not yet applied, by log index. */
  const unapplied = new Backlog(resolutionMillis, node.readableIndex)
  // The entries that were committed before the node started may be of any age.
  unapplied.add(commitIndex, longAgoMillis)
  /** The writes to the log that are not yet durable, by sequence number. */
  const unflushed = new Backlog(resolutionMillis, () => node.state().durability.durableSeq)
  unflushed.add(durability.lastSeq, startMillis)

  /**
   * When this node last had contact with a quorum as the leader of an earlier term. It is set when the node
   * steps down, because `NodeState` forgets it then.
   */
  let formerQuorumContactMillis = longAgoMillis
  /** Whether the lag was above the limit when `updateOutdated` last measured it. */
  let isOutdated = false
  /** What `untilOutdated` waits for. `run` fails and replaces it each time it finds the node outdated. */
  let outdatedSignal = Deferred.makeUnsafe<never, NoLeader | Lagging>()
  /** The duration of the last write to the log, including its fsync. */
  let fsyncMillis = 0
  /** The duration of the slowest write since `run` last checked. */
  let slowestWriteMillis = 0
  /**
   * Whether the state differs from a voter's, and no majority shares it. The consistency check sets this
   * flag.
   */
  let isDiverged = false
  /**
   * Whether the start check is waiting for a running migration, which may take hours. The node may then be
   * ready although it is unchecked. The start check supplies this function.
   */
  let isCheckHeldUp = (): boolean => false

  const isChecking = (): boolean => !node.isChecked() && !isCheckHeldUp()

  /** The highest commit index that a leader has reported. It may be beyond the end of this node's log. */
  const leaderCommitIndex = (): number => unapplied.end

  /** The time since `sinceMillis`, less the time for which the process was paused. */
  const unpausedMillisSince = (sinceMillis: number, nowMillis: number): number =>
    nowMillis - sinceMillis - node.pauses.pausedSince(sinceMillis, nowMillis)

  /** When this node last heard from a leader or, as a leader, had contact with a quorum. */
  const lastContactMillis = (state: NodeState, nowMillis: number): number =>
    Math.max(formerQuorumContactMillis, StepDown.lastContactMillis(state, nowMillis))

  /** The latest time for which this node has applied everything that was committed by then. */
  const upToDateMillis = (nowMillis: number): number =>
    unapplied.sinceMillis() ?? lastContactMillis(node.state(), nowMillis)

  const hasRecentContact = (): boolean => {
    const nowMillis = node.nowMillis()
    return unpausedMillisSince(lastContactMillis(node.state(), nowMillis), nowMillis) <= limitMillis
  }

  /**
   * Updates `isOutdated`, and returns why the node is outdated, if it is. A removed node always counts as
   * outdated.
   */
  const updateOutdated = (): NoLeader | Lagging | undefined => {
    if (Removal.isRemoved(node.state())) return removed
    const nowMillis = node.nowMillis()
    const ageMillis = unpausedMillisSince(upToDateMillis(nowMillis), nowMillis)
    // An outdated node recovers only at half the limit. Otherwise a node whose lag is near the limit would
    // keep accepting streams and then closing them.
    const thresholdMillis = isOutdated ? limitMillis / 2 : limitMillis
    isOutdated = ageMillis > thresholdMillis
    if (!isOutdated) return undefined
    // If the node has applied all that it knows of, its lag can only come from not hearing from a leader.
    const hasAppliedAll = unapplied.sinceMillis() === undefined
    if (hasAppliedAll || !hasRecentContact()) return new NoLeader({ waitedMillis: limitMillis })
    return new Lagging({ appliedIndex: node.appliedIndex(), commitIndex: unapplied.end })
  }

  /** The total duration of process pauses that were not caused by the disk. */
  const pausedMillis = (): number => node.pauses.ownTotalAt(node.nowMillis())

  /**
   * The age of the applied state, including pauses; infinite if the node has not been up to date since it
   * started.
   */
  const lagMillis = (): number => {
    const nowMillis = node.nowMillis()
    return nowMillis - upToDateMillis(nowMillis)
  }

  /**
   * Why the node must not serve streams now, or `undefined` if it may. A node that has just started has
   * `limitMillis` to catch up.
   */
  const whyOutdated = (): NoLeader | Lagging | undefined =>
    node.nowMillis() - startMillis > limitMillis ? updateOutdated() : undefined

  /** The health state that applies unless the node's log, disk or lag has a problem. */
  const stateIfUpToDate = (state: NodeState): Health["state"] => {
    if (isDiverged) return "Diverged"
    if (isChecking()) return "Checking"
    return whyNotVoting(state) ?? "Healthy"
  }

  /**
   * The most urgent problem of the node's log, disk or lag, if there is one. A contradiction (committed
   * entries that a leader lacks) and a stalled disk come first, because they cause the other problems.
   */
  const urgentProblem = (state: NodeState, isDiskStalled: boolean): Health["state"] | undefined => {
    if (state.contradiction !== undefined) return "Contradicted"
    if (isDiskStalled) return "DiskStalled"
    return updateOutdated()?._tag
  }

  /** The node's health at this moment, as the status shows it. */
  const current = (): Health => {
    const nowMillis = node.nowMillis()
    const ageMillis = lagMillis()
    const unflushedMillis = unpausedMillisSince(unflushed.sinceMillis() ?? nowMillis, nowMillis)
    const state = node.state()
    const upToDateState = stateIfUpToDate(state)
    const wallMillis = node.wallMillis()
    const logAheadOfOwnClockMillis = Timestamps.current(state, { nowMillis, wallMillis }) - wallMillis
    // A disk whose recent writes were slow gets more time before it counts as stalled.
    const stallLimitMillis = Math.max(limitMillis, SlowDisk.stallTimeoutMillis(state, nowMillis))
    return {
      state: urgentProblem(state, unflushedMillis > stallLimitMillis) ?? upToDateState,
      lagMillis: Number.isFinite(ageMillis) ? Math.round(ageMillis) : null,
      unflushedMillis: Math.round(unflushedMillis),
      fsyncMillis: Math.round(fsyncMillis * 1000) / 1000,
      clockSkewSeconds: state.clockSkewSeconds,
      // Adding this node's skew makes the figure relative to the median of the voters' clocks.
      logAheadSeconds: Math.trunc(logAheadOfOwnClockMillis / 1000) + state.clockSkewSeconds
    }
  }

  /**
   * The monitor's fiber. It gives a starting node `limitMillis` to catch up, and then checks the node once
   * every election timeout.
   */
  const run = Effect.fnUntraced(function* (report?: HealthLog.Report) {
    const warnOfClock = HealthLog.makeClockWarning(node.nowMillis)
    const logChange = HealthLog.makeChangeLog({ appliedIndex: node.appliedIndex, leaderCommitIndex }, report)
    yield* Effect.sleep(limitMillis)
    const warnOfSlowness = Slowness.makeWarnings(electionTimeoutMillis, pausedMillis)
    while (true) {
      yield* Effect.sleep(electionTimeoutMillis)

      // Fail the fibers that wait in `untilOutdated`. The signal is replaced first, so that later callers
      // wait for a fresh one.
      const reason = whyOutdated()
      if (reason !== undefined) {
        const signal = outdatedSignal
        outdatedSignal = Deferred.makeUnsafe()
        yield* Deferred.fail(signal, reason)
      }

      // Warn of a wrong clock, of pauses and of a slow disk. The slowest write is reset before the warning
      // runs, so that a write which ends meanwhile counts in the next check.
      const health = current()
      yield* warnOfClock(health)
      const slownessWarning = warnOfSlowness(slowestWriteMillis)
      slowestWriteMillis = 0
      yield* slownessWarning

      const changeLog = logChange(health)
      if (changeLog !== undefined) yield* changeLog
    }
  })

  return {
    /**
     * Call this after every turn of the actor. It adds newly committed entries and new writes to the
     * backlogs.
     */
    onTurn: ({ after, before, events, nowMillis }: Turn): void => {
      const hasSteppedDown = before.role._tag === "Leader" && after.role._tag !== "Leader"
      if (hasSteppedDown) formerQuorumContactMillis = lastContactMillis(before, nowMillis)

      // A follower's own commit index stops at the end of its log, so only the leader's messages show how far
      // behind it is.
      let knownCommitIndex: number = after.commitIndex
      if (after.role._tag === "Follower")
        for (const event of events)
          knownCommitIndex = Math.max(knownCommitIndex, leaderCommitIn(event, after))
      // These entries may have been committed at any time since the previous contact, so their age counts
      // from then.
      if (knownCommitIndex > unapplied.end)
        unapplied.add(knownCommitIndex, lastContactMillis(before, nowMillis))

      const { lastSeq } = after.durability
      if (lastSeq > unflushed.end) unflushed.add(lastSeq, nowMillis)
    },
    /**
     * Call this after each write to the log. `writeMillis` is its duration, from which the caller has
     * subtracted `detectedPauseMillis`, the time for which the process is known to have been paused.
     */
    onWritten: (writeMillis: number, detectedPauseMillis: number): void => {
      fsyncMillis = writeMillis
      // `PauseDetector` misses the beginning of each pause, which may be five times as long as the part that
      // it detects. That time is still in `writeMillis`. So we blame the disk only if the write took more
      // than twice as long as the missed part can be.
      const isDueToDisk = writeMillis > 10 * detectedPauseMillis
      if (isDueToDisk) slowestWriteMillis = Math.max(slowestWriteMillis, writeMillis)
    },
    /**
     * The time that this node's own pauses and its slow disk may have cost a call that began at
     * `sinceMillis`. It is used to extend the call's timeout.
     */
    slownessSince: (sinceMillis: number, nowMillis: number): number => {
      const state = node.state()
      // The stall timeout exceeds the election timeout only if recent writes were slow.
      const diskMillis = SlowDisk.stallTimeoutMillis(state, nowMillis) - electionTimeoutMillis
      return node.pauses.pausedSince(sinceMillis, nowMillis) + diskMillis
    },
    leaderCommitIndex,
    /**
     * Waits until {@link whyOutdated} has a reason, and fails with it. It may be up to an election timeout
     * late.
     */
    untilOutdated: Effect.suspend((): Effect.Effect<never, NoLeader | Lagging> => {
      const reason = whyOutdated()
      return reason === undefined ? Deferred.await(outdatedSignal) : Effect.fail(reason)
    }),
    isChecking,
    isDiverged: () => isDiverged,
    setDiverged: (value: boolean): void => {
      isDiverged = value
    },
    setCheckHeldUp: (isHeldUp: () => boolean): void => {
      isCheckHeldUp = isHeldUp
    },
    current,
    lagMillis,
    pausedMillis,
    whyOutdated,
    run
  }
}

/**
 * Why a node that is meant to vote does not count toward a majority, or `undefined` if it counts or is not
 * meant to vote. Such a node is not healthy, because a rollout must not move on to the next node until this
 * one counts.
 *
 * - `WrongStore`: it is a voter, but runs on another data directory than the one that the membership names.
 * - `Joining`: it is a learner that waits to be promoted.
 */
export const whyNotVoting = (state: NodeState): "WrongStore" | "Joining" | undefined => {
  const { membership, self } = state
  if (isVoter(membership, self)) return countsAsVoter(state, self) ? undefined : "WrongStore"
  return membership.learners.some(({ autoPromote, id }) => id === self && autoPromote) ? "Joining" : undefined
}

/**
 * If the event is a message from the current leader, the index up to which it shows the log to be committed;
 * otherwise 0. A snapshot covers only committed entries, so its chunks count too.
 */
const leaderCommitIn = (event: Event, { currentTerm, role }: NodeState): number => {
  if (event._tag !== "Received" || role._tag !== "Follower" || event.from !== role.leader) return 0
  const { message } = event
  if (message.term !== currentTerm) return 0
  if (message._tag === "AppendEntries" || message._tag === "CommitNotice") return message.leaderCommit
  return message._tag === "InstallSnapshot" ? message.snapshot.lastIndex : 0
}

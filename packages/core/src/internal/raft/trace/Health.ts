/**
 * Whether a node is up to date, and whether its disk and its clock work. Streams, the status and the metrics all ask here.
 *
 * The *lag* is the age of the applied state: the time since the last contact with a leader whose commit index this node
 * has applied. So it grows without a leader, and also while a follower hears the leader but does not keep up, whatever
 * the reason is. The limits do not count the pauses of this process, after which the leader's messages wait in a socket.
 */
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import { Lagging, NoLeader } from "../errors/Unavailable.ts"
import type { Event } from "../consensus/Event.ts"
import { countsAsVoter, type NodeState } from "../consensus/NodeState.ts"
import * as SlowDisk from "../consensus/SlowDisk.ts"
import * as StepDown from "../consensus/StepDown.ts"
import * as Timestamps from "../consensus/Timestamps.ts"
import { isVoter } from "../model/Membership.ts"
import { describeClock, describeHealth, type Health } from "../model/NodeStatus.ts"
import type { PauseDetector } from "../model/PauseDetector.ts"
import type { Turn } from "./RaftTrace.ts"
import { Backlog } from "./Backlog.ts"
import * as Slowness from "./Slowness.ts"

/** The limit for the lag and for the age of a write that waits for fsync, in election timeouts. An election takes less. */
const limitInElectionTimeouts = 4

/** How often the warning about a wrong clock is repeated. */
const clockWarningIntervalMillis = 3_600_000

export interface Sources {
  readonly state: () => NodeState
  readonly appliedIndex: () => number
  /** The applied index, or a higher one while the application answers reads beside an entry that it has postponed. */
  readonly readableIndex: () => number
  readonly isChecked: () => boolean
  readonly nowMillis: () => number
  readonly wallMillis: () => number
  readonly pauses: PauseDetector
}

/** The node's state and its description for the log, which shows each change of the state. `undefined` logs nothing. */
export type Report = (health: Health) => { readonly state: string; readonly text: string } | undefined

const reportOfRaft: Report = (health) => ({ state: health.state, text: describeHealth(health) })

export class HealthMonitor {
  private readonly node: Sources
  private readonly limitMillis: number
  /** Entries that a leader has reported as committed. */
  private readonly unapplied: Backlog
  /** Writes to the log, by ticket. */
  private readonly unflushed: Backlog
  /** The last contact with a quorum in an earlier term as the leader, which the state does not keep. */
  private quorumContactMillis = Number.NEGATIVE_INFINITY
  private wasOutdated = false
  private outdated = Deferred.makeUnsafe<never, NoLeader | Lagging>()
  /** The duration of the last write to the log, with its fsync. */
  private fsyncMillis = 0
  /** The duration of the slowest write since the last check. */
  private slowestWriteMillis = 0
  /** The state differs from that of a voter, and no majority shares it. The consistency check sets it. */
  hasDiverged = false
  readonly isDiverged = (): boolean => this.hasDiverged
  /** Whether the node may be ready although it is not checked yet. The start check sets it. */
  isCheckHeldUp = (): boolean => false

  constructor(node: Sources) {
    const { commitIndex, config, durability, startMillis } = node.state()
    this.node = node
    this.limitMillis = limitInElectionTimeouts * config.electionTimeoutMillis
    const resolutionMillis = config.electionTimeoutMillis / 10
    this.unapplied = new Backlog(resolutionMillis, node.readableIndex)
    this.unapplied.add(commitIndex, Number.NEGATIVE_INFINITY)
    this.unflushed = new Backlog(resolutionMillis, () => node.state().durability.durableTicket)
    this.unflushed.add(durability.lastTicket, startMillis)
  }

  onTurn({ after, before, events, nowMillis }: Turn): void {
    if (before.role._tag === "Leader" && after.role._tag !== "Leader")
      this.quorumContactMillis = this.contactMillis(before, nowMillis)
    let committed: number = after.commitIndex
    if (after.role._tag === "Follower")
      for (const event of events) committed = Math.max(committed, leaderCommitIn(event, after))
    // These entries may have been committed at any time since the previous contact.
    if (committed > this.unapplied.end) this.unapplied.add(committed, this.contactMillis(before, nowMillis))
    const { lastTicket } = after.durability
    if (lastTicket > this.unflushed.end) this.unflushed.add(lastTicket, nowMillis)
  }

  /** A write to the log took `writeMillis`, not counting the `pausedMillis` in which this process did not run. */
  onWritten(writeMillis: number, pausedMillis: number): void {
    this.fsyncMillis = writeMillis
    // Up to a tick of each pause goes unnoticed, which may be five times the noticed part. That must not blame the disk.
    if (writeMillis > 10 * pausedMillis)
      this.slowestWriteMillis = Math.max(this.slowestWriteMillis, writeMillis)
  }

  /** The sum of the pauses of this process that its disk has not caused. */
  readonly pausedMillis = (): number => this.node.pauses.ownTotalAt(this.node.nowMillis())

  /** The time that this node's own pauses and its slow disk may have cost a call that began at `sinceMillis`. */
  readonly slownessSince = (sinceMillis: number, nowMillis: number): number => {
    const state = this.node.state()
    const diskMillis = SlowDisk.stallTimeoutMillis(state, nowMillis) - state.config.electionTimeoutMillis
    return this.node.pauses.pausedSince(sinceMillis, nowMillis) + diskMillis
  }

  /** The highest commit index that a leader has reported. It may be beyond the end of this node's log. */
  readonly leaderCommitIndex = (): number => this.unapplied.end

  /** The age of the applied state; infinite if the node has not been up to date since it started. */
  readonly lagMillis = (): number => {
    const nowMillis = this.node.nowMillis()
    return nowMillis - this.upToDateMillis(nowMillis)
  }

  /** Why the node must not serve streams now. A node that has just started gets the time of the limit to catch up. */
  readonly whyOutdated = (): NoLeader | Lagging | undefined =>
    this.node.nowMillis() - this.node.state().startMillis > this.limitMillis ? this.lagProblem() : undefined

  /** Fails when {@link whyOutdated} has a reason, at most an election timeout late. */
  readonly untilOutdated: Effect.Effect<never, NoLeader | Lagging> = Effect.suspend(() => {
    const reason = this.whyOutdated()
    return reason === undefined ? Deferred.await(this.outdated) : Effect.fail(reason)
  })

  readonly current = (): Health => {
    const nowMillis = this.node.nowMillis()
    const lagMillis = this.lagMillis()
    const unflushedMillis = this.ranSince(this.unflushed.sinceMillis() ?? nowMillis, nowMillis)
    const isChecking = !this.node.isChecked() && !this.isCheckHeldUp()
    const state = this.node.state()
    const hasWrongStore = isVoter(state.membership, state.self) && !countsAsVoter(state, state.self)
    const ready = hasWrongStore ? "WrongStore" : "Healthy"
    const upToDate = this.hasDiverged ? "Diverged" : isChecking ? "Checking" : ready
    const wallMillis = this.node.wallMillis()
    const aheadOfOwnClockMillis = Timestamps.current(state, { nowMillis, wallMillis }) - wallMillis
    const isStalled =
      unflushedMillis > Math.max(this.limitMillis, SlowDisk.stallTimeoutMillis(state, nowMillis))
    return {
      // A stalled disk is reported first, because it causes the other problems.
      state: isStalled ? "DiskStalled" : (this.lagProblem()?._tag ?? upToDate),
      lagMillis: Number.isFinite(lagMillis) ? Math.round(lagMillis) : null,
      unflushedMillis: Math.round(unflushedMillis),
      fsyncMillis: Math.round(this.fsyncMillis * 1000) / 1000,
      clockSkewSeconds: state.clockSkewSeconds,
      logAheadSeconds: Math.max(0, Math.floor(aheadOfOwnClockMillis / 1000) + state.clockSkewSeconds)
    }
  }

  /** Ends the waits of {@link untilOutdated}, and logs when the node falls behind or its disk stalls, and when that ends. */
  readonly run = Effect.fnUntraced({ self: this }, function* (report: Report = reportOfRaft) {
    const { electionTimeoutMillis } = this.node.state().config
    const warnOfClock = makeClockWarning(this.node.nowMillis)
    let logged = "Healthy"
    yield* Effect.sleep(this.limitMillis)
    const warnOfSlowness = Slowness.makeWarnings(
      electionTimeoutMillis,
      this.node.nowMillis,
      this.pausedMillis
    )
    while (true) {
      yield* Effect.sleep(electionTimeoutMillis)
      const reason = this.whyOutdated()
      if (reason !== undefined) {
        const waiting = this.outdated
        this.outdated = Deferred.makeUnsafe()
        yield* Deferred.fail(waiting, reason)
      }
      const health = this.current()
      yield* warnOfClock(health)
      const { slowestWriteMillis } = this
      this.slowestWriteMillis = 0
      yield* warnOfSlowness(slowestWriteMillis)
      const reported = report(health)
      // Lost connections and elections have their own log lines.
      if (reported === undefined || reported.state === logged || health.state === "NoLeader") continue
      logged = reported.state
      const indexes = `applied index ${this.node.appliedIndex()}, the leader's commit index ${this.unapplied.end}`
      yield* reported.state === "Healthy"
        ? Effect.logInfo(`This node is healthy again (${indexes})`)
        : logProblem(health, `${reported.text} (${indexes})`)
    }
  })

  private lagProblem(): NoLeader | Lagging | undefined {
    const nowMillis = this.node.nowMillis()
    const lagMillis = this.ranSince(this.upToDateMillis(nowMillis), nowMillis)
    // Hysteresis: otherwise a node whose lag is near the limit would take streams and end them again and again.
    this.wasOutdated = lagMillis > (this.wasOutdated ? this.limitMillis / 2 : this.limitMillis)
    if (!this.wasOutdated) return undefined
    return this.unapplied.sinceMillis() === undefined || !this.hasContact()
      ? new NoLeader({ waitedMillis: this.limitMillis })
      : new Lagging({ appliedIndex: this.node.appliedIndex(), commitIndex: this.unapplied.end })
  }

  private hasContact(): boolean {
    const nowMillis = this.node.nowMillis()
    return this.ranSince(this.contactMillis(this.node.state(), nowMillis), nowMillis) <= this.limitMillis
  }

  /** This node has applied everything that was committed at that time. */
  private upToDateMillis(nowMillis: number): number {
    return this.unapplied.sinceMillis() ?? this.contactMillis(this.node.state(), nowMillis)
  }

  private ranSince(sinceMillis: number, nowMillis: number): number {
    return nowMillis - sinceMillis - this.node.pauses.pausedSince(sinceMillis, nowMillis)
  }

  private contactMillis(state: NodeState, nowMillis: number): number {
    return Math.max(this.quorumContactMillis, StepDown.lastContactMillis(state, nowMillis))
  }
}

/** After a join or a restart, it is normal that catching up and checking a large state take a while. */
const logProblem = (health: Health, text: string): Effect.Effect<void> =>
  health.state === "Checking" || (health.state === "Lagging" && health.lagMillis === null)
    ? Effect.logInfo(`This node is not ready yet: ${text}`)
    : Effect.logWarning(`This node is unhealthy: ${text}`)

/** Warns only at the second check in a row: after a pause, a leader reads old clocks from the messages that have waited. */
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

/** The commit index that the leader reports, or 0. A follower's own commit index stops at the end of its log. */
const leaderCommitIn = (event: Event, { currentTerm, role }: NodeState): number => {
  if (event._tag !== "Received" || role._tag !== "Follower" || event.from !== role.leader) return 0
  const { message } = event
  if (message.term !== currentTerm) return 0
  if (message._tag === "AppendEntries" || message._tag === "CommitNotice") return message.leaderCommit
  return message._tag === "InstallSnapshot" ? message.snapshot.lastIndex : 0
}

/**
 * Slows the leader down during a load spike, so that a member that has fallen behind can catch up.
 * `LogAdmission` asks it whether the next command may enter the log.
 *
 * Every node runs the same handlers, so a lagging member can't gain on a leader whose handlers run nonstop.
 * The leader therefore _rests_ half of the time: after each command, it admits no other for as long again as
 * the handler takes. It does so only for a member that applies entries about as fast as the leader can. A
 * faster member catches up anyway, and for one that is slower or down, the leader would have to rest
 * forever.
 */
import type { Leader } from "../consensus/NodeState.ts"
import type { NodeId } from "../model/NodeId.ts"

/** Speeds are measured, and the need for rests is decided anew, in periods of at least this length. */
const periodMillis = 2000

/** A member is behind if the leader would need longer than this to apply the entries by which it lags. */
const maxLagMillis = periodMillis / 4

/**
 * A member may lag by this many more entries, because its acknowledgements are always a little out of date.
 */
const slackEntries = 2

/** Speeds that differ by less than this factor count as equal. */
const tolerance = 1.2

/** The applied indexes of the leader and its peers at one moment. */
interface Sample {
  readonly atMillis: number
  readonly leaderIndex: number
  readonly peerIndexes: ReadonlyMap<NodeId, number>
}

export class WriteThrottle {
  /**
   * Whether a member needs the leader to rest. `observe` updates it once per period. Use `onAdmitted` and
   * `isResting` only while it is true.
   */
  isNeeded = false
  private readonly nowMillis: () => number
  private readonly heartbeatMillis: number
  /** Called when `isNeeded` becomes true, with the member that is behind. */
  private readonly onBegin: (id: NodeId) => void
  /** The leader's speed in entries applied per millisecond, measured in the last period without rests. */
  private fullSpeed = 0
  /** When the next command may be admitted. Each admitted command moves it forward. */
  private restUntilMillis = Number.NEGATIVE_INFINITY
  /**
   * The sample with which the current period began. A peer that is not in it has no known speed, and causes
   * no rests.
   */
  private periodStart: Sample = { atMillis: Number.NEGATIVE_INFINITY, leaderIndex: 0, peerIndexes: new Map() }

  constructor(nowMillis: () => number, heartbeatMillis: number, onBegin: (id: NodeId) => void) {
    this.onBegin = onBegin
    this.nowMillis = nowMillis
    this.heartbeatMillis = heartbeatMillis
  }

  /**
   * Call this regularly while commands are waiting. `leaderIndex` is the leader's applied index. If a period
   * is over, it decides whether the leader rests in the next one.
   */
  observe({ progress }: Leader, leaderIndex: number, atMillis: number): void {
    const { periodStart } = this
    const elapsedMillis = atMillis - periodStart.atMillis
    if (elapsedMillis < periodMillis) return
    if (!this.isNeeded) this.fullSpeed = (leaderIndex - periodStart.leaderIndex) / elapsedMillis

    const needsRests = (peer: NodeId): boolean => {
      const { appliedIndex, matchIndex } = progress.get(peer)!
      // Only entries that the member has stored count as lag, because resting does not help a slow disk.
      const lagEntries = Math.min(leaderIndex, matchIndex) - appliedIndex
      const isBehind = lagEntries > this.fullSpeed * maxLagMillis + slackEntries

      const appliedInPeriod = appliedIndex - (periodStart.peerIndexes.get(peer) ?? appliedIndex)
      const relativeSpeed = appliedInPeriod / elapsedMillis / this.fullSpeed
      const isAboutAsFast = relativeSpeed > 1 / tolerance && relativeSpeed < tolerance
      return isBehind && isAboutAsFast
    }
    const laggingPeer = progress.peers.find(needsRests)
    if (laggingPeer !== undefined && !this.isNeeded) this.onBegin(laggingPeer)
    this.isNeeded = laggingPeer !== undefined

    const peerIndexes = new Map(progress.peers.map((peer) => [peer, progress.get(peer)!.appliedIndex]))
    this.periodStart = { atMillis, leaderIndex, peerIndexes }
  }

  /**
   * Records that a command was admitted whose handler is expected to take `handlerMillis`. The next one must
   * wait twice that long: once for the work, and once for the rest.
   *
   * No timer ends a rest, so the leader might not notice its end until the next heartbeat. To make up for
   * that lost time, the wait is counted from the end of the previous rest, but from at most one heartbeat
   * interval ago.
   */
  onAdmitted(handlerMillis: number): void {
    const fromMillis = Math.max(this.restUntilMillis, this.nowMillis() - this.heartbeatMillis)
    this.restUntilMillis = fromMillis + 2 * handlerMillis
  }

  isResting(): boolean {
    return this.nowMillis() < this.restUntilMillis
  }
}

/**
 * Lets a member catch up during a load spike. Every node runs the same handlers, so a lagging member can't
 * gain on a leader whose handlers run nonstop. The leader therefore rests half of the time, but only for a
 * member that applies entries about as fast as it does. A faster member catches up anyway, and for one that
 * is slower or down, the leader would have to rest forever.
 */
import type { Leader } from "../consensus/NodeState.ts"
import type { NodeId } from "../model/NodeId.ts"

/**
 * The period over which progress is compared. A member is behind if it lags by more than a quarter of a
 * period's entries.
 */
const periodMillis = 2000

/** Speeds that differ by less than this factor count as equal. */
const tolerance = 1.2

export class WriteThrottle {
  /** `onAdmitted` and `isResting` matter only while this is true. */
  isNeeded = false
  private readonly nowMillis: () => number
  private readonly heartbeatMillis: number
  private readonly onBegin: (id: NodeId) => void
  /** The leader's speed in entries applied per millisecond, measured in the last period without rests. */
  private fullSpeed = 0
  private restUntilMillis = Number.NEGATIVE_INFINITY
  private earlier = { atMillis: Number.NEGATIVE_INFINITY, applied: 0, ofPeers: new Map<NodeId, number>() }

  constructor(nowMillis: () => number, heartbeatMillis: number, onBegin: (id: NodeId) => void) {
    this.onBegin = onBegin
    this.nowMillis = nowMillis
    this.heartbeatMillis = heartbeatMillis
  }

  /** Call this regularly while commands are waiting. `applied` is the leader's applied index. */
  observe({ progress }: Leader, applied: number, atMillis: number): void {
    const { earlier } = this
    const millis = atMillis - earlier.atMillis
    if (millis < periodMillis) return
    if (!this.isNeeded) this.fullSpeed = (applied - earlier.applied) / millis
    const ofPeers = new Map(progress.peers.map((id) => [id, progress.get(id)!.appliedIndex]))
    const isCatchingUp = ([id, index]: readonly [NodeId, number]): boolean => {
      const speed = (index - (earlier.ofPeers.get(id) ?? index)) / millis / this.fullSpeed
      // Only entries that the member has stored count, because resting does not help a slow disk.
      // Acknowledgements always lag a little.
      const isBehind =
        Math.min(applied, progress.get(id)!.matchIndex) - index > (this.fullSpeed * periodMillis) / 4 + 2
      return isBehind && speed > 1 / tolerance && speed < tolerance
    }
    const [member] = Array.from(ofPeers).find(isCatchingUp) ?? []
    if (member !== undefined && !this.isNeeded) this.onBegin(member)
    this.isNeeded = member !== undefined
    this.earlier = { atMillis, applied, ofPeers }
  }

  /**
   * A resting leader might not wake up until the next heartbeat, so it may make up for that much lost time.
   */
  onAdmitted(handlerMillis: number): void {
    const fromMillis = Math.max(this.restUntilMillis, this.nowMillis() - this.heartbeatMillis)
    this.restUntilMillis = fromMillis + 2 * handlerMillis
  }

  isResting(): boolean {
    return this.nowMillis() < this.restUntilMillis
  }
}

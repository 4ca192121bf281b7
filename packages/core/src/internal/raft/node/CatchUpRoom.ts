/**
 * Lets a member catch up during a rush. Every node runs the same handlers, so a member that is behind can't gain on a leader
 * whose handlers run all the time. Then the leader rests for half of the time. It does so only for a member that applies about
 * as fast as the leader: a faster one catches up anyway, and resting for a slower one, or for one that is down, would never end.
 */
import type { Leader } from "../consensus/NodeState.ts"
import type { NodeId } from "../model/NodeId.ts"

/** The members' progress is compared over this time. One is behind if it lacks more than a quarter of that. */
const periodMillis = 2000

/** Speeds that differ by less than this factor count as equal. */
const tolerance = 1.2

export class CatchUpRoom {
  /** Only while this holds do `onAdmitted` and `isResting` matter. */
  isNeeded = false
  private readonly nowMillis: () => number
  private readonly heartbeatMillis: number
  private readonly onBegin: (id: NodeId) => void
  /** The entries that the leader has applied in each millisecond, when it last did not rest. */
  private fullSpeed = 0
  private restUntilMillis = Number.NEGATIVE_INFINITY
  private earlier = { atMillis: Number.NEGATIVE_INFINITY, applied: 0, ofPeers: new Map<NodeId, number>() }

  constructor(nowMillis: () => number, heartbeatMillis: number, onBegin: (id: NodeId) => void) {
    this.onBegin = onBegin
    this.nowMillis = nowMillis
    this.heartbeatMillis = heartbeatMillis
  }

  /** Call it often while commands wait. `applied` is the leader's applied index. */
  observe({ progress }: Leader, applied: number, atMillis: number): void {
    const { earlier } = this
    const millis = atMillis - earlier.atMillis
    if (millis < periodMillis) return
    if (!this.isNeeded) this.fullSpeed = (applied - earlier.applied) / millis
    const ofPeers = new Map(progress.peers.map((id) => [id, progress.get(id)!.appliedIndex]))
    const isCatchingUp = ([id, index]: readonly [NodeId, number]): boolean => {
      const speed = (index - (earlier.ofPeers.get(id) ?? index)) / millis / this.fullSpeed
      // Only entries that it has stored count, because a rest does not help a slow disk. An acknowledgement is always a little late.
      const isBehind =
        Math.min(applied, progress.get(id)!.matchIndex) - index > (this.fullSpeed * periodMillis) / 4 + 2
      return isBehind && speed > 1 / tolerance && speed < tolerance
    }
    const [member] = Array.from(ofPeers).find(isCatchingUp) ?? []
    if (member !== undefined && !this.isNeeded) this.onBegin(member)
    this.isNeeded = member !== undefined
    this.earlier = { atMillis, applied, ofPeers }
  }

  /** Nothing but the next heartbeat may end a rest, so the leader can make up for that much time. */
  onAdmitted(handlerMillis: number): void {
    const fromMillis = Math.max(this.restUntilMillis, this.nowMillis() - this.heartbeatMillis)
    this.restUntilMillis = fromMillis + 2 * handlerMillis
  }

  isResting(): boolean {
    return this.nowMillis() < this.restUntilMillis
  }
}

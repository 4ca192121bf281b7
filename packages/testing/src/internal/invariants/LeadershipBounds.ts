/**
 * The invariants that limit a leader: when it may answer reads, and how long a leadership transfer may block
 * commands.
 *
 * `Invariants` creates each of them once for a test cluster, and shows it every turn (batch of events) of
 * every node. An invariant throws a `Violation` as soon as its property does not hold.
 */
import { LogIndex } from "@effect-raft/core/unstable"
import { type Invariant, Violation } from "./Invariant.ts"

/**
 * Lease Safety: a read that a leader answers under its lease, without asking the other nodes, sees everything
 * that any leader has committed before (Raft thesis, section 6.4.1). This holds only if the lease ends before
 * another leader can be elected.
 */
export const leaseSafety = (): Invariant => {
  const property = "Lease Safety"
  /** The highest commit index that any leader has had at the end of a turn. */
  let committedIndex = LogIndex.zero
  return {
    property,
    onTurn: (nodeId, { after, actions }) => {
      // A turn may confirm a read first and commit more entries afterwards. So the reads are checked before
      // `committedIndex` advances.
      for (const action of actions) {
        if (action._tag !== "ReadsConfirmed" || action.byLease !== true) continue
        if (action.readIndex >= committedIndex) continue
        const detail = `its lease read of term ${after.currentTerm} uses index ${action.readIndex}, but index ${committedIndex} is committed`
        throw new Violation(property, nodeId, detail)
      }
      if (after.role._tag === "Leader") committedIndex = LogIndex.max(committedIndex, after.commitIndex)
    }
  }
}

/**
 * Read Rounds: before a leader answers a read, it confirms its leadership with a numbered round of heartbeats
 * (Raft paper, section 8; thesis, section 6.4). It may count only replies to a round that it has started in
 * this term, so no peer's confirmed round may be higher than the leader's current one. Otherwise the next
 * rounds would count as confirmed before anybody has answered them, which clients notice only in rare cases.
 */
export const readRounds = (): Invariant => {
  const property = "Read Rounds"
  return {
    property,
    onTurn: (nodeId, { after: { role }, before }) => {
      if (role._tag !== "Leader" || role === before.role) return
      for (const peer of role.progress.peers) {
        const { confirmedRound } = role.progress.get(peer)!
        if (confirmedRound <= role.round) continue
        throw new Violation(property, nodeId, `${peer} has answered round ${confirmedRound} of ${role.round}`)
      }
    }
  }
}

/**
 * Transfer Bound: a leader accepts no commands during a leadership transfer, so it must cancel a transfer
 * that takes too long (Raft thesis, section 3.10). The leader checks the deadline when a heartbeat is due, so
 * the transfer must be over after the first heartbeat at or after the deadline.
 */
export const transferBound = (): Invariant => {
  const property = "Transfer Bound"
  return {
    property,
    onTurn: (nodeId, { after: { role }, events, nowMillis }) => {
      if (role._tag !== "Leader" || role.transfer === undefined) return
      const { to, deadlineMillis } = role.transfer
      if (nowMillis < deadlineMillis) return
      const wasHeartbeatDue = events.some(({ _tag }) => _tag === "HeartbeatDue")
      if (!wasHeartbeatDue) return
      const lateMillis = nowMillis - deadlineMillis
      throw new Violation(
        property,
        nodeId,
        `it is still transferring leadership to ${to}, ${lateMillis} ms after the deadline`
      )
    }
  }
}

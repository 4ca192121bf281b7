/**
 * The invariants that limit a leader: when it may answer reads, and how long a transfer may block commands.
 */
import { LogIndex } from "@effect-raft/core/unstable"
import { type Invariant, Violation } from "./Invariant.ts"

/**
 * Lease Safety: a lease read sees everything that any leader has committed before (thesis, section 6.4.1). So
 * the lease must end before another leader can be elected.
 */
export const leaseSafety = (): Invariant => {
  const property = "Lease Safety"
  let committed = LogIndex.zero
  return {
    property,
    onTurn: (nodeId, { after, actions }) => {
      // A read may precede what the same turn commits, so it is compared with what was committed before.
      for (const action of actions) {
        if (action._tag !== "ReadsConfirmed" || action.byLease !== true) continue
        if (action.readIndex >= committed) continue
        const detail = `its lease read of term ${after.currentTerm} uses index ${action.readIndex}, but index ${committed} is committed`
        throw new Violation(property, nodeId, detail)
      }
      if (after.role._tag === "Leader") committed = LogIndex.max(committed, after.commitIndex)
    }
  }
}

/**
 * Read Rounds: a leader confirms its leadership with a round of heartbeats, and counts only replies to a
 * round that it has started in this term (paper, section 8; thesis, section 6.4). Otherwise it would answer
 * reads without a confirmation, which clients notice only in rare cases.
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
 * Transfer Bound: during a leadership transfer a leader accepts no commands, so it cancels the transfer after
 * a timeout (thesis, section 3.10). No transfer may remain at the first heartbeat after the deadline.
 */
export const transferBound = (): Invariant => {
  const property = "Transfer Bound"
  return {
    property,
    onTurn: (nodeId, { after: { role }, events, nowMillis }) => {
      if (role._tag !== "Leader" || role.transfer === undefined) return
      const { to, deadlineMillis } = role.transfer
      if (nowMillis < deadlineMillis || !events.some(({ _tag }) => _tag === "HeartbeatDue")) return
      const late = nowMillis - deadlineMillis
      throw new Violation(
        property,
        nodeId,
        `it is still transferring leadership to ${to}, ${late} ms after the deadline`
      )
    }
  }
}

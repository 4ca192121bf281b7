/**
 * Checks all safety properties, with one tracer for each node of a cluster.
 *
 * A violation is reported, and thrown in the node that caused it, which then stops.
 */
import type { NodeId } from "@effect-raft/core/Identity"
import type { RaftTrace } from "@effect-raft/core/unstable"
import * as Figure3 from "./Figure3.ts"
import type { Invariant, Violation } from "./Invariant.ts"
import * as LeadershipBounds from "./LeadershipBounds.ts"
import * as MembershipSafety from "./MembershipSafety.ts"
import * as Permanence from "./Permanence.ts"

export interface Invariants {
  readonly makeTracer: (nodeId: NodeId) => RaftTrace.RaftTracer
  /** Reports and throws a violation that was found elsewhere. */
  readonly violate: (violation: Violation) => never
}

/** Checks a new cluster. `onViolation` is called immediately. */
export const make = (onViolation: (violation: Violation) => void): Invariants => {
  const all: ReadonlyArray<Invariant> = [
    Figure3.electionSafety(),
    Figure3.leaderAppendOnly(),
    Figure3.logMatching(),
    Figure3.leaderCompleteness(),
    Figure3.stateMachineSafety(),
    MembershipSafety.membershipSafety(),
    MembershipSafety.snapshotMembership(),
    LeadershipBounds.readRounds(),
    LeadershipBounds.leaseSafety(),
    LeadershipBounds.transferBound(),
    Permanence.monotonicity(),
    Permanence.permanence()
  ]

  const violate = (violation: Violation): never => {
    onViolation(violation)
    throw violation
  }

  /** Calls the checks one after the other until one is violated. */
  const check =
    <Seen>(checks: ReadonlyArray<Check<Seen> | undefined>) =>
    (nodeId: NodeId) => {
      const defined = checks.filter((check) => check !== undefined)
      return (seen: Seen): void => {
        try {
          for (const check of defined) check(nodeId, seen)
        } catch (violation) {
          violate(violation as Violation)
        }
      }
    }

  const onStart = check(all.map((invariant) => invariant.onStart))
  const onTurn = check(all.map((invariant) => invariant.onTurn))
  const onStep = check(all.map((invariant) => invariant.onStep))
  const onRestored = check(all.map((invariant) => invariant.onRestored))
  const onApplied = check(all.map((invariant) => invariant.onApplied))
  return {
    violate,
    makeTracer: (nodeId) => ({
      onStart: onStart(nodeId),
      onTurn: onTurn(nodeId),
      onStep: onStep(nodeId),
      onRestored: onRestored(nodeId),
      onApplied: onApplied(nodeId)
    })
  }
}

type Check<Seen> = (nodeId: NodeId, seen: Seen) => void

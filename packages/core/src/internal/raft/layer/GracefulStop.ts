/**
 * What a node does before it stops, so that no call fails.
 *
 * A leader transfers its leadership first, so that the other nodes do not wait for an election timeout
 * (thesis, section 3.10).
 *
 * The successor may be stopping too, as when a whole cluster is closed. If it has not begun its election, it
 * declines, and the leader tries the next one. If it has, it finishes that election and then transfers
 * leadership in turn. So the remaining nodes have a leader for as long as they form a quorum, and no step
 * waits for a timer.
 *
 * A node with state machines then refuses new commands, and waits for those that are in its log or on their
 * way to the leader. Otherwise its clients could not know whether it is safe to send them to another node.
 */
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as LeadershipTransfer from "../consensus/LeadershipTransfer.ts"
import * as NodeState from "../consensus/NodeState.ts"
import type { Raft } from "../Raft.ts"

/**
 * A step of a node's finalizer. It takes at most one election timeout, and ends as soon as the node is no
 * longer connected to a quorum. A Scope that closes with a defect stops the node like a crash.
 */
const bounded = (
  { node, peers }: Raft,
  exit: Exit.Exit<unknown, unknown>,
  step: Effect.Effect<void>
): Effect.Effect<void> =>
  Exit.hasDies(exit)
    ? Effect.void
    : step.pipe(
        Effect.raceFirst(peers.reachability.unavailable),
        Effect.timeoutOption(node.config.electionTimeoutMillis),
        Effect.asVoid
      )

/** The first step, on every kind of node. */
export const transferLeadership = (raft: Raft, exit: Exit.Exit<unknown, unknown>) =>
  bounded(raft, exit, tryTransfer(raft))

/**
 * The second step. It is not for `Raft` and `OnDiskRaft`, whose commands wait for the application's code:
 * that may be sleeping on a `TestClock` that stands still. Storage in memory suggests such a test, too.
 */
export const finishCommands = (raft: Raft, exit: Exit.Exit<unknown, unknown>) =>
  raft.node.store.isVolatile === true ? Effect.void : bounded(raft, exit, raft.calls.finishProposals)

const tryTransfer = Effect.fnUntraced(function* (raft: Raft) {
  const { state, supervisor } = raft.node
  supervisor.beginStop()
  // One step each for an election, a first commit and a transfer already under way, plus one attempt per
  // successor.
  const maxSteps = 3 + NodeState.otherVoters(state()).length
  for (let steps = 0; steps < maxSteps; steps++) {
    const step = supervisor.stopped() === undefined ? nextStep(raft) : undefined
    if (step === undefined) return
    // Even after a failure, the state tells us what is left to do.
    yield* Effect.ignore(step)
  }
})

/** `undefined` if this node has no leadership to transfer, or no successor. */
const nextStep = ({ calls, node, statusWatch }: Raft): Effect.Effect<unknown, unknown> | undefined => {
  const state = node.state()
  const { config, role } = state
  const awaitChange = () => statusWatch.next(node.nowMillis() + config.electionTimeoutMillis)
  if (role._tag === "Candidate" && role.leadershipTransfer) return awaitChange()
  if (role._tag !== "Leader" || NodeState.otherVoters(state).length === 0) return undefined
  if (role.transfer !== undefined) return awaitChange()
  // A new leader learns from the first replies which voters could succeed it.
  if (state.commitIndex < role.termStartIndex) return calls.confirmRead({ mayUseLease: false })
  return LeadershipTransfer.bestSuccessor(state, NodeState.readClocks(node)) === undefined
    ? undefined
    : calls.admin.transferLeadership(null, "Drain")
}

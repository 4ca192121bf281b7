/**
 * The two phases with which a node's finalizer prepares an orderly stop, so that no call fails. Neither phase
 * can fail: if it does not finish in time, the node stops anyway.
 *
 * 1. A leader transfers its leadership, so that the other nodes do not wait for an election timeout (thesis,
 *    section 3.10).
 * 2. A node with state machines refuses new commands, and waits for those that are in its log or on their way
 *    to the leader. Otherwise its clients could not know whether it is safe to send them to another node.
 *
 * The successor may be stopping too, as when a whole cluster is closed. If it has not begun its election, it
 * declines, and the leader tries the next successor. If it has begun, it finishes that election and then
 * transfers leadership in turn. So the remaining nodes have a leader for as long as they form a quorum, and
 * none of them waits for a timer (docs/decisions/still-clock.md).
 */
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as LeadershipTransfer from "../consensus/LeadershipTransfer.ts"
import * as NodeState from "../consensus/NodeState.ts"
import type { Raft } from "../Raft.ts"

/** The first phase, on every kind of node. `exit` is the result with which the node's Scope is closing. */
export const transferLeadership = (raft: Raft, exit: Exit.Exit<unknown, unknown>) =>
  runPhase(raft, exit, tryTransfer(raft))

/**
 * The second phase. `Raft` and `OnDiskRaft` do not call it, because their commands wait for the user's code.
 * In a test, that code may be sleeping on a `TestClock` that nobody advances, and the stop would hang.
 * In-memory storage suggests such a test, so a node with that storage skips this phase too.
 */
export const finishCommands = (raft: Raft, exit: Exit.Exit<unknown, unknown>) =>
  raft.node.store.isVolatile === true ? Effect.void : runPhase(raft, exit, raft.calls.finishProposals)

/**
 * Runs a phase for at most one election timeout, and gives up as soon as the node is no longer connected to a
 * quorum. If the Scope closes with a defect, the phase is skipped, and the node stops as if it had crashed.
 */
const runPhase = (
  { node, peers }: Raft,
  exit: Exit.Exit<unknown, unknown>,
  phase: Effect.Effect<void>
): Effect.Effect<void> =>
  Exit.hasDies(exit)
    ? Effect.void
    : phase.pipe(
        Effect.raceFirst(peers.reachability.unavailable),
        Effect.timeoutOption(node.config.electionTimeoutMillis),
        Effect.asVoid
      )

/**
 * The steps that may come before this node's own attempts to transfer: waiting for its election, for its
 * first commit, and for a transfer that is already under way.
 */
const maxPreparatorySteps = 3

const tryTransfer = Effect.fnUntraced(function* (raft: Raft) {
  const { state, supervisor } = raft.node
  // From now on, this node declines if a leader asks it to take over.
  supervisor.beginStop()
  // Each other voter may decline, so allow one attempt for each.
  const maxSteps = maxPreparatorySteps + NodeState.otherVoters(state()).length
  for (let steps = 0; steps < maxSteps; steps++) {
    if (supervisor.stopped() !== undefined) return
    const step = nextStep(raft)
    if (step === undefined) return
    // The result of a step does not matter, because `nextStep` sees from the node's state what is left to do.
    yield* Effect.ignore(step)
  }
})

/**
 * The next step towards handing over the leadership, or `undefined` if this node has no leadership to
 * transfer, or no successor.
 */
const nextStep = ({ calls, node, statusWatch }: Raft): Effect.Effect<unknown, unknown> | undefined => {
  const state = node.state()
  const { config, role } = state
  const awaitStatusChange = () => statusWatch.next(node.nowMillis() + config.electionTimeoutMillis)
  // This node has begun to take over from a leader. Stopping now would leave the others without one.
  if (role._tag === "Candidate" && role.leadershipTransfer) return awaitStatusChange()
  if (role._tag !== "Leader" || NodeState.otherVoters(state).length === 0) return undefined
  if (role.transfer !== undefined) return awaitStatusChange()
  // A new leader does not know which voters could succeed it until they have replied. A read without a lease
  // waits for the replies of a quorum.
  if (state.commitIndex < role.termStartIndex) return calls.confirmRead({ mayUseLease: false })
  const successor = LeadershipTransfer.bestSuccessor(state, NodeState.readClocks(node))
  if (successor === undefined) return undefined
  // With `null`, the leader picks the best successor when it handles the request.
  return calls.admin.transferLeadership(null, "Drain")
}

/**
 * The evaluator: the fiber that runs the handlers of a state on disk while this node leads, and proposes what they wrote.
 *
 * It takes the next batch only when the entries of the previous one are applied. So the state never shows anything that is not
 * committed, and a caller gets its reply, also an error, from the applier. Safety does not depend on that wait: an entry names
 * the state that it was evaluated on, and on any other it is *stale*. Then it has no effect, and its command is evaluated again.
 */
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Queue from "effect/Queue"
import { OutcomeUnknown, type SpecificReason } from "../../../RaftError.ts"
import { ProposalQueue, type QueueingNode } from "../../raft/calls/ProposalQueue.ts"
import type { CheckedEntry, Outcome, PendingProposal } from "../../raft/calls/Proposals.ts"
import * as Reasons from "../../raft/calls/Reasons.ts"
import * as Timestamps from "../../raft/consensus/Timestamps.ts"
import type { SubmittedProposals } from "../../raft/RaftHandle.ts"
import type { LogClock } from "../model/ApplyMeta.ts"
import type { Reply } from "../sessions/EntryResult.ts"
import type { DiskState } from "./DiskState.ts"
import * as SnapshotRestorer from "../../raft/snapshots/SnapshotRestorer.ts"
import * as Batch from "./Batch.ts"
import { hasCommand } from "./EvaluatedCommand.ts"

/** What the evaluator needs of its node. */
interface EvaluatingNode extends Batch.Options, QueueingNode {
  readonly wallMillis: () => number
  readonly disk: DiskState | undefined
  readonly proposals: SubmittedProposals<Reply>
  /** The log's clock at the last applied entry. */
  readonly appliedClock: () => LogClock
  readonly appliedBeyond: (index: number) => Effect.Effect<void>
  /** Offers an evaluated entry to the actor. */
  readonly submit: (entry: CheckedEntry) => PendingProposal
}

const maxBatchCommands = 512

export const make = Effect.fnUntraced(function* (node: EvaluatingNode) {
  const { nowMillis, proposals } = node
  const evaluateBatch = Batch.make(node)
  const queue = new ProposalQueue(node)
  const wakeUps = yield* Queue.dropping<void>(1)
  /** The commands of the batch that is being evaluated. */
  let evaluating: ReadonlyArray<PendingProposal> = []
  /** The batch that is proposed, and not yet applied. */
  let proposed: ReadonlyArray<{ readonly waiting: PendingProposal; readonly entry: PendingProposal }> = []

  const onStepDown = (): void => queue.refuseAll(Reasons.refusal("NotLeader", node.state()))

  /** Whether this node leads, has applied the entries of all earlier leaders, and the log names its engine. */
  const isReady = (): boolean => {
    const { currentTerm, role } = node.state()
    return (
      role._tag === "Leader" &&
      node.appliedClock().term === currentTerm &&
      !node.replica.replayCheck!.differsFrom()
    )
  }

  /** The log's clock as an entry would have it that is appended now. */
  const readClock = (atMillis: number): LogClock => {
    const applied = node.appliedClock()
    const clocks = { nowMillis: atMillis, wallMillis: node.wallMillis() }
    const timestampMillis = Math.floor(Timestamps.current(node.state(), clocks))
    const uptimeMillis = applied.uptimeMillis + timestampMillis - applied.timestampMillis
    return { ...applied, timestampMillis, uptimeMillis }
  }

  const proposeBatch = Effect.try({
    try: () => {
      // The role may have ended while a commit of the files had the lock.
      if (!isReady()) return
      const taken: Array<PendingProposal> = []
      const beganMillis = nowMillis()
      const next = () => {
        const waiting = taken.length < maxBatchCommands ? queue.take(beganMillis) : undefined
        if (waiting !== undefined) taken.push(waiting)
        return waiting
      }
      // If the evaluation throws, the node stops, and `failAll` must find these commands.
      evaluating = taken
      const entries = evaluateBatch(next, readClock(beganMillis))
      evaluating = []
      proposed = entries.map((entry, at) => ({ waiting: taken[at]!, entry: node.submit(entry) }))
    },
    catch: (cause) => SnapshotRestorer.failure(node.appliedClock().index, cause)
  })

  const report = (position: number, outcome: Outcome<Reply>): void => {
    const { waiting } = proposed[position]!
    if (!Exit.isSuccess(outcome) || outcome.value.reply._tag !== "Stale")
      return void Deferred.doneUnsafe(waiting.outcome, outcome)
    const refusal = Deferred.isDoneUnsafe(waiting.outcome) ? undefined : queue.add(waiting)
    if (refusal !== undefined) node.refuse([waiting], refusal)
  }

  const run = Effect.gen(function* () {
    while (true) {
      if (queue.size === 0) yield* Queue.take(wakeUps)
      else if (node.state().role._tag !== "Leader") onStepDown()
      else if (!isReady()) yield* node.appliedBeyond(node.appliedClock().index)
      else {
        yield* node.disk?.change(proposeBatch) ?? proposeBatch
        yield* proposals.awaitEach(
          proposed.map(({ entry }) => entry),
          report
        )
        proposed = []
        // The applier has resumed this fiber, and has its own batch to finish.
        yield* Effect.yieldNow
      }
    }
  })

  return {
    run,
    queue,
    onStepDown,
    /** Whether the entry has a command that must be evaluated. */
    accepts: (entry: CheckedEntry): boolean => entry.machine === node.replica.machine.id && hasCommand(entry),
    /** Adds a proposal to the waiting ones, or returns why it is refused. */
    offer: (proposal: PendingProposal): SpecificReason | undefined => {
      const state = node.state()
      if (state.role._tag !== "Leader") return Reasons.refusal("NotLeader", state)
      const refusal = queue.add(proposal)
      if (queue.size === 1) Queue.offerUnsafe(wakeUps, undefined)
      return refusal
    },
    /** The node stops, and has closed its mailbox. */
    failAll: (reason: SpecificReason): void => {
      node.refuse(evaluating, reason)
      queue.refuseAll(reason)
      const unknown = new OutcomeUnknown({ detail: "the node stopped before the command was applied" })
      for (const { entry, waiting } of proposed)
        Deferred.doneUnsafe(waiting.outcome, Effect.fail(entry.index === undefined ? reason : unknown))
    }
  }
})

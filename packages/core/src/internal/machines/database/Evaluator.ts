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
import { OutcomeUnknown, Overloaded, type RaftErrorReason } from "../../../RaftError.ts"
import type { TimedCalls } from "../../raft/calls/PendingCalls.ts"
import type { AppendedProposals, CheckedEntry, Outcome, PendingProposal } from "../../raft/calls/Proposals.ts"
import * as Reasons from "../../raft/calls/Reasons.ts"
import * as Timestamps from "../../raft/consensus/Timestamps.ts"
import type { LogClock } from "../model/ApplyMeta.ts"
import * as EntryResult from "../sessions/EntryResult.ts"
import type { DiskState } from "./DiskState.ts"
import * as SnapshotRestorer from "../../raft/snapshots/SnapshotRestorer.ts"
import * as Batch from "./Batch.ts"
import { hasCommand } from "./EvaluatedCommand.ts"

/** What the evaluator needs of its node. */
interface EvaluatingNode extends Batch.Options {
  readonly wallMillis: () => number
  readonly disk: DiskState | undefined
  readonly proposals: AppendedProposals
  /** The log's clock at the last applied entry. */
  readonly appliedClock: () => LogClock
  readonly appliedBeyond: (index: number) => Effect.Effect<void>
  /** Offers an evaluated entry to the actor. */
  readonly submit: (entry: CheckedEntry) => PendingProposal
}

interface Call {
  readonly proposal: PendingProposal
  /** Counts the calls in the order of their arrival. */
  readonly number: number
  readonly arrivedMillis: number
}

const maxBatchCommands = 512

export const make = Effect.fnUntraced(function* (node: EvaluatingNode) {
  const { config, nowMillis, proposals } = node
  const evaluateBatch = Batch.make(node)
  /** In the order of their arrival. It is no Queue, because a stale call returns to its place. */
  const waiting: Array<Call> = []
  let waitingBytes = 0
  let arrivals = 0
  const wakeUps = yield* Queue.dropping<void>(1)
  /** The batch that is proposed, and not yet applied. */
  let proposed: ReadonlyArray<{ readonly call: Call; readonly entry: PendingProposal }> = []

  const insert = (call: Call): void => {
    waiting.splice(waiting.findLastIndex(({ number }) => number < call.number) + 1, 0, call)
    waitingBytes += call.proposal.payload.byteLength
  }

  const take = (count: number): ReadonlyArray<Call> => {
    const calls = waiting.splice(0, count)
    for (const { proposal } of calls) waitingBytes -= proposal.payload.byteLength
    return calls
  }

  /** A waiting call has had no effect: it was not proposed, or its entry was stale. */
  const refuse = (count: number, reason: RaftErrorReason): void =>
    proposals.refuse(
      take(count).map(({ proposal }) => proposal),
      reason
    )

  const onStepDown = (): void => refuse(waiting.length, Reasons.refusal("NotLeader", node.state()))

  const timeouts: TimedCalls = {
    oldestMillis: () => waiting[0]?.arrivedMillis,
    expire: (sinceMillis) => {
      const firstInTime = waiting.findIndex(({ arrivedMillis }) => arrivedMillis > sinceMillis)
      const count = firstInTime === -1 ? waiting.length : firstInTime
      if (count > 0)
        refuse(count, new Overloaded({ bound: "requestTimeout", limit: config.requestTimeoutMillis }))
    }
  }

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
  const readClock = (): LogClock => {
    const applied = node.appliedClock()
    const clocks = { nowMillis: nowMillis(), wallMillis: node.wallMillis() }
    const timestampMillis = Math.floor(Timestamps.current(node.state(), clocks))
    const uptimeMillis = applied.uptimeMillis + timestampMillis - applied.timestampMillis
    return { ...applied, timestampMillis, uptimeMillis }
  }

  const proposeBatch = Effect.try({
    try: () => {
      // The role may have ended while a commit of the files had the lock.
      if (!isReady()) return
      const calls = waiting.slice(0, maxBatchCommands).filter(isAwaited)
      const entries = evaluateBatch(
        calls.map(({ proposal }) => proposal),
        readClock()
      )
      const next = calls[entries.length]
      take(next === undefined ? maxBatchCommands : waiting.indexOf(next))
      proposed = entries.map((entry, at) => ({ call: calls[at]!, entry: node.submit(entry) }))
    },
    catch: (cause) => SnapshotRestorer.failure(node.appliedClock().index, cause)
  })

  const report = (position: number, outcome: Outcome): void => {
    const { call } = proposed[position]!
    if (Exit.isSuccess(outcome) && EntryResult.fromReply(outcome.value.reply)._tag === "Stale") insert(call)
    else Deferred.doneUnsafe(call.proposal.outcome, outcome)
  }

  const run = Effect.gen(function* () {
    while (true) {
      if (waiting.length === 0) yield* Queue.take(wakeUps)
      else if (node.state().role._tag !== "Leader") onStepDown()
      else if (!isReady()) yield* node.appliedBeyond(node.appliedClock().index)
      else {
        yield* node.disk?.change(proposeBatch) ?? proposeBatch
        yield* proposals.awaitEach(
          proposed.map(({ entry }) => entry),
          report
        )
        proposed = []
        // The timer has not seen the stale calls while they were proposed.
        timeouts.expire(nowMillis() - config.requestTimeoutMillis)
        // The applier has resumed this fiber, and has its own batch to finish.
        yield* Effect.yieldNow
      }
    }
  })

  return {
    run,
    timeouts,
    onStepDown,
    /** Whether the entry has a command that must be evaluated. */
    accepts: (entry: CheckedEntry): boolean => entry.machine === node.replica.machine.id && hasCommand(entry),
    /** Adds a proposal to the waiting ones, or returns why it is refused. */
    offer: (proposal: PendingProposal): RaftErrorReason | undefined => {
      const state = node.state()
      if (state.role._tag !== "Leader") return Reasons.refusal("NotLeader", state)
      if (waitingBytes >= config.maxUncommittedBytes) return Reasons.refusal("TooMuchUncommitted", state)
      if (waiting.length >= config.maxQueuedRequests)
        return new Overloaded({ bound: "maxQueuedRequests", limit: config.maxQueuedRequests })
      insert({ proposal, number: arrivals++, arrivedMillis: nowMillis() })
      if (waiting.length === 1) Queue.offerUnsafe(wakeUps, undefined)
      return undefined
    },
    /** The node stops, and has closed its mailbox. */
    failAll: (reason: RaftErrorReason): void => {
      refuse(waiting.length, reason)
      const unknown = new OutcomeUnknown({ detail: "the node stopped before the command was applied" })
      for (const { call, entry } of proposed)
        Deferred.doneUnsafe(call.proposal.outcome, Effect.fail(entry.index === undefined ? reason : unknown))
    }
  }
})

const isAwaited = ({ proposal }: Call): boolean => !Deferred.isDoneUnsafe(proposal.outcome)

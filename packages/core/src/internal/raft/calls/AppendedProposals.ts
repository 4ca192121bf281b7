/**
 * The proposals that this node has appended to its log as the leader, and that are not applied yet, by log
 * index. `Proposals` describes the steps before and after. A proposal stays here if its caller leaves, so
 * that its work and its outcome are still counted.
 *
 * Normally the applier, the fiber that applies committed entries, takes a proposal out and answers it. If a
 * proposal is removed for any other reason, its entry may still take effect, so it fails with
 * `OutcomeUnknown`.
 */
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import { identity } from "effect/Function"
import type { Reason } from "../errors/Reason.ts"
import { OutcomeUnknown } from "../errors/Unavailable.ts"
import type { EntryId } from "../model/LogEntry.ts"
import * as LogIndex from "../model/LogIndex.ts"
import type { Term } from "../model/Term.ts"
import { Durations } from "../trace/Durations.ts"
import { PendingCalls, type TimedCalls } from "./PendingCalls.ts"
import { type Applied, complete, type ExplainWait, type Outcome, type PendingProposal } from "./Proposals.ts"

/**
 * What the proposals that were appended together have in common. One object for all of them saves memory.
 */
interface AppendedTurn {
  readonly term: EntryId["term"]
  readonly appendedMillis: number
}

interface AppendedProposal {
  readonly index: LogIndex.LogIndex
  readonly turn: AppendedTurn
  readonly proposal: PendingProposal
}

export class AppendedProposals implements TimedCalls {
  private readonly byIndex = new PendingCalls<AppendedProposal>()
  /**
   * How many proposals were applied, had no effect, or have an unknown outcome (see `RaftMetrics.proposals`).
   */
  readonly outcomes = { applied: 0, none: 0, unknown: 0 }

  /** The times from the append of a proposal until it is applied (see `RaftMetrics.proposalSeconds`). */
  readonly durations = new Durations()
  /** The estimated time to apply the pending proposals, including those whose callers have left. */
  workMillis = 0
  private readonly explainWait: ExplainWait

  constructor(explainWait: ExplainWait = identity) {
    this.explainWait = explainWait
  }

  get size(): number {
    return this.byIndex.size
  }

  /**
   * Adds proposals that were appended as consecutive entries. `first` has the index and term of the first.
   */
  add(first: EntryId, proposals: ReadonlyArray<PendingProposal>, nowMillis: number): void {
    const { term } = first
    const turn = { term, appendedMillis: nowMillis }
    proposals.forEach((proposal, i) => {
      const index = LogIndex.plus(first.index, i)
      proposal.index = index
      if (proposal.observer !== undefined) proposal.observer.appendedMillis = nowMillis
      this.workMillis += proposal.workMillis
      this.byIndex.put(index, { index, turn, proposal })
    })
  }

  /**
   * Answers those of the appended `proposals` whose callers wait only for the append. The proposals stay
   * here, so that their outcomes are counted.
   */
  answerSubmitted(proposals: ReadonlyArray<PendingProposal>, term: Term): void {
    for (const proposal of proposals) {
      const { index, until } = proposal
      if (until === "Appended" && index !== undefined)
        complete(proposal, Exit.succeed({ index, term, reply: undefined }))
    }
  }

  /**
   * Waits for the outcome of a submitted proposal, which need not be appended yet. An interruption abandons
   * it.
   */
  await(proposal: PendingProposal): Effect.Effect<Applied, Reason> {
    if (proposal.outcome !== undefined) return proposal.outcome
    proposal.waiter ??= Deferred.makeUnsafe()
    return Effect.onInterrupt(Deferred.await(proposal.waiter), () => Effect.sync(() => abandon(proposal)))
  }

  /**
   * Waits for several proposals in one fiber, and reports each outcome with the proposal's index in the
   * array. Each is reported as soon as it is known, and not in order, because commands may overtake each
   * other in the admission queue. An interruption abandons those that have not ended.
   *
   * Nothing else may await these proposals, because this method overwrites their `waiter` and `outcome`.
   */
  awaitEach(
    proposals: ReadonlyArray<PendingProposal>,
    report: (at: number, outcome: Outcome) => void
  ): Effect.Effect<void> {
    /** The indexes into `proposals` of those whose outcomes have not been reported yet. */
    let unreported = proposals.map((_, at) => at)

    /** Reports the proposals that have ended, and removes them from `unreported`. */
    const reportEnded = (): void => {
      unreported = unreported.filter((at) => {
        const proposal = proposals[at]!
        if (proposal.outcome === undefined) return true
        report(at, proposal.outcome)
        // The array keeps this proposal alive until all the others have ended. Drop its references to the
        // reply, which may be large.
        proposal.outcome = unwanted
        proposal.waiter = undefined
        return false
      })
    }

    /** Reports what has ended, waits until another proposal ends, and repeats until none is left. */
    const awaitRemaining = (): Effect.Effect<void> => {
      // The proposals share one Deferred, because a race would need a fiber for each.
      const anyEnded = Deferred.makeUnsafe<Applied, Reason>()
      for (const at of unreported) proposals[at]!.waiter = anyEnded
      reportEnded()
      if (unreported.length === 0) return Effect.void
      const awaitAny: Effect.Effect<unknown> = Effect.exit(Deferred.await(anyEnded))
      // The applier completes the proposals of a batch one after another, and the first of them resumes this
      // fiber at once. Yielding lets the applier finish, so that this fiber is not woken for each entry.
      const awaitSome = unreported.length > 1 ? Effect.andThen(awaitAny, Effect.yieldNow) : awaitAny
      return Effect.flatMap(awaitSome, awaitRemaining)
    }

    const abandonRemaining = (): void => {
      // A stopping node completes its proposals, and interrupts this fiber before it runs again. Those
      // outcomes must still be reported.
      reportEnded()
      for (const at of unreported) abandon(proposals[at]!)
    }

    // Without `suspend`, the returned effect would retain the first Deferred, and with it a reply.
    return Effect.onInterrupt(Effect.suspend(awaitRemaining), () => Effect.sync(abandonRemaining))
  }

  /**
   * Returns the decoded command of the entry with this index and term, if it was proposed here and the
   * command is still kept. The proposal then no longer keeps it.
   */
  takeDecoded({ index, term }: EntryId): unknown {
    const appended = this.byIndex.get(index)
    const decoded = appended?.turn.term === term ? appended.proposal.decoded : undefined
    if (decoded === undefined) return undefined
    const { command } = decoded
    decoded.command = undefined
    return command
  }

  /**
   * Removes and returns the proposal of an entry that is being applied. If another leader's entry has
   * replaced it, the proposal fails with `OutcomeUnknown`, and the result is `undefined`.
   */
  take(entry: EntryId, nowMillis: number): PendingProposal | undefined {
    if (this.byIndex.size === 0) return undefined
    const appended = this.byIndex.take(entry.index)
    if (appended === undefined) return undefined
    if (appended.turn.term === entry.term) {
      this.outcomes.applied += 1
      this.workMillis -= appended.proposal.workMillis
      this.durations.add((nowMillis - appended.turn.appendedMillis) / 1000)
      return appended.proposal
    }
    this.failUnknown(appended, steppedDown)
    return undefined
  }

  /** Fails proposals that are not in the log. */
  refuse(proposals: ReadonlyArray<PendingProposal>, reason: Reason): void {
    this.outcomes.none += proposals.length
    for (const proposal of proposals) {
      proposal.observer?.onFailed(reason)
      complete(proposal, Exit.fail(reason))
    }
  }

  /**
   * Called when this leader has stepped down. Fails the proposals after `commitIndex`, which the next leader
   * may or may not commit. The committed ones stay, and get their replies when they are applied.
   */
  failAfter(commitIndex: LogIndex.LogIndex): void {
    this.byIndex
      .takeWhere(({ index }) => index > commitIndex)
      .forEach((appended) => this.failUnknown(appended, steppedDown))
  }

  /**
   * Called when a snapshot has replaced the entries up to `index`. This node will never apply them, so their
   * proposals cannot get replies.
   */
  failUpTo(index: LogIndex.LogIndex): void {
    this.byIndex
      .takeWhile((appended) => appended.index <= index)
      .forEach((appended) => this.failUnknown(appended, "the command was committed, but its reply is lost"))
  }

  /** When the entry at this index was appended, if it was proposed here and is not applied yet. */
  appendedMillis(index: number): number | undefined {
    return this.byIndex.get(index)?.turn.appendedMillis
  }

  /**
   * The index of the last proposal for which a caller in another process is waiting. A node that is about to
   * stop waits until that entry is applied.
   */
  lastAwaitedIndex(): number | undefined {
    return this.byIndex
      .values()
      .findLast(({ proposal }) => proposal.outcome === undefined && proposal.onWait !== undefined)?.index
  }

  /** When the oldest pending proposal was appended. */
  oldestMillis(): number | undefined {
    return this.byIndex.oldest()?.turn.appendedMillis
  }

  /**
   * Times out the proposals that were appended at `sinceMillis` or earlier. They could otherwise wait
   * forever: a leader does not step down while followers answer its heartbeats, even if their disks hang and
   * nothing is committed.
   */
  expire(sinceMillis: number): void {
    this.byIndex
      .takeWhile(({ turn }) => turn.appendedMillis <= sinceMillis)
      .forEach((appended) =>
        this.failUnknown(appended, "it was not applied within the request timeout", this.explainWait)
      )
  }

  /**
   * Called when the node stops. A caller that waits only for the append still succeeds with its index and
   * term, because it would take an error to mean that its entry is not in the log.
   */
  failAll(): void {
    for (const appended of this.byIndex.takeWhile(() => true)) {
      this.answerSubmitted([appended.proposal], appended.turn.term)
      this.failUnknown(
        appended,
        "the node stopped before it had applied the command. The rest of the cluster may still apply it"
      )
    }
  }

  /** Ends a proposal that has been removed from `byIndex` with `OutcomeUnknown`. */
  private failUnknown(
    { index, proposal, turn }: AppendedProposal,
    detail: string,
    explain: ExplainWait = identity
  ): void {
    this.outcomes.unknown += 1
    this.workMillis -= proposal.workMillis
    const unknown = new OutcomeUnknown({ index, term: turn.term, detail })
    proposal.observer?.onFailed(unknown)
    complete(proposal, Exit.fail(explain(unknown)))
  }
}

const steppedDown = "the leader stepped down before the command was committed"

/** Takes the place of an outcome that nobody is waiting for any more. */
const unwanted: Outcome = Exit.interrupt()

/**
 * Ends a proposal whose caller has been interrupted. If it is still in a queue, it is dropped. Otherwise it
 * may still be applied.
 */
const abandon = (proposal: PendingProposal): void => {
  if (proposal.outcome === undefined) proposal.onAbandoned?.()
  complete(proposal, unwanted)
}

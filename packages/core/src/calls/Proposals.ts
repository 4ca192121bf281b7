/**
 * Proposals: entries that a caller wants to append to the log, and the calls that wait for their outcome.
 */
import * as Effect from "effect/Effect"
import type * as Tracer from "effect/Tracer"
import {
  CommandTooLarge,
  fromReason,
  InvalidCommand,
  messageOf,
  OutcomeUnknown,
  type RaftError,
  type RaftErrorReason,
  VersionNotActive
} from "../RaftError.ts"
import type { NodeState } from "../consensus/NodeState.ts"
import type { EntryId, EntryKind, NewEntry, ProposalKind } from "../model/LogEntry.ts"
import * as LogIndex from "../model/LogIndex.ts"
import type { Machine } from "../model/Machine.ts"
import type { NodeId } from "../model/NodeId.ts"
import type { ForwardOutcome } from "../model/RaftMessage.ts"
import * as Spans from "../model/Spans.ts"
import type { Term } from "../model/Term.ts"
import { atLeader, type ObservedNode } from "./AtLeader.ts"
import { PendingCalls, type TimedCalls } from "./PendingCalls.ts"

/** An entry that a client can propose: a command, or a record of its session. */
export interface Proposal extends NewEntry {
  readonly kind: ProposalKind
}

/**
 * An entry that is proposed, with the handlers of its caller. The node itself also proposes entries, of the kind
 * `Upgrade`. The call ends with `onApplied`, with `onFailed`, or with an `onAppended` that returns `true`. No handler is
 * called after that.
 */
export interface PendingProposal extends NewEntry {
  /** The caller was interrupted and ignores the outcome. */
  readonly isAbandoned: () => boolean
  /** The entry is in this leader's log. It may not be committed yet. Returns `true` if the call ends with this. */
  readonly onAppended: (position: EntryId) => boolean
  /** `reply` is the state machine's reply, or a `SessionAnswer` for a session's entry. */
  readonly onApplied: (position: EntryId, reply: unknown) => void
  readonly onFailed: (reason: RaftErrorReason) => void
}

/**
 * Converts the outcome of a proposal to the result of the call. `onApplied` and `onFailed` are called as in
 * {@link PendingProposal}.
 */
export interface ProposalHandlers<A, E> {
  /** If present, the call ends when the entry is in this leader's log, and does not wait until it is applied. */
  readonly onAppended?: (position: EntryId) => A
  readonly onApplied: (position: EntryId, reply: unknown) => A
  readonly onFailed: (reason: RaftErrorReason) => Effect.Effect<A, E>
}

/** Waits until the entry is applied, and returns its index and term. */
export const untilApplied: ProposalHandlers<EntryId, RaftErrorReason> = {
  onApplied: ({ index, term }) => ({ index, term }),
  onFailed: Effect.fail
}

/** Waits only until the entry is in the leader's log. */
export const untilAppended: ProposalHandlers<EntryId, RaftErrorReason> = {
  ...untilApplied,
  onAppended: (position) => position
}

/** A node that accepts proposals. */
export interface ProposingNode {
  /**
   * Adds a proposal to the mailbox. The call ends as described at {@link PendingProposal}, unless the caller was
   * interrupted. `caller` is the caller's span.
   */
  readonly enqueueProposal: (proposal: PendingProposal, caller?: Tracer.AnySpan) => void
  /** The caller of the entry at `index` does not wait any more. */
  readonly abandon: (index: LogIndex.LogIndex) => void
}

/** A node that can also forward proposals to the leader. */
export interface ForwardingNode extends ProposingNode, ObservedNode, CommandLimits {
  // Two of the interfaces have a `state`, and TypeScript needs to be told which.
  readonly state: ObservedNode["state"]
  /** Forwards a command to the leader of `term`, and waits for the outcome. */
  readonly forward: (
    leader: NodeId,
    term: Term,
    proposal: Proposal
  ) => Effect.Effect<ForwardOutcome, OutcomeUnknown>
}

/** Proposes an entry on this node and waits. Interruption ends only the wait; the entry may still be applied. */
export const proposeLocally = <A, E>(
  node: ProposingNode,
  entry: NewEntry,
  handlers: ProposalHandlers<A, E>
): Effect.Effect<A, E> =>
  Effect.callback((resume) => {
    const proposal = new LocalProposal(entry, handlers, resume)
    node.enqueueProposal(proposal, Spans.current())
    return Effect.sync(() => proposal.abandon(node.abandon))
  })

class LocalProposal<A, E> implements PendingProposal {
  readonly kind: EntryKind
  readonly payload: Uint8Array
  private readonly handlers: ProposalHandlers<A, E>
  private readonly resume: (outcome: Effect.Effect<A, E>) => void
  private position: EntryId | undefined
  private wasAbandoned = false

  constructor(
    { kind, payload }: NewEntry,
    handlers: ProposalHandlers<A, E>,
    resume: LocalProposal<A, E>["resume"]
  ) {
    this.kind = kind
    this.payload = payload
    this.handlers = handlers
    this.resume = resume
  }

  isAbandoned(): boolean {
    return this.wasAbandoned
  }

  onAppended(position: EntryId): boolean {
    this.position = position
    const { onAppended } = this.handlers
    if (onAppended !== undefined) this.resume(Effect.succeed(onAppended(position)))
    return this.wasAbandoned || onAppended !== undefined
  }

  onApplied(position: EntryId, reply: unknown): void {
    this.resume(Effect.succeed(this.handlers.onApplied(position, reply)))
  }

  onFailed(reason: RaftErrorReason): void {
    this.resume(this.handlers.onFailed(reason))
  }

  abandon(forget: (index: EntryId["index"]) => void): void {
    this.wasAbandoned = true
    if (this.position !== undefined) forget(this.position.index)
  }
}

/** What a node compares a command with before it accepts it. */
export interface CommandLimits {
  readonly state: () => Pick<NodeState, "config">
  /** The version of the state machine that the group runs, as far as this node has applied the log. */
  readonly machineVersion: () => number
}

/** Encodes a command, or returns why the node does not accept it. */
export const tryEncode = <Command, Reply, View>(
  machine: Machine<Command, Reply, View>,
  node: CommandLimits,
  command: Command
): Uint8Array | InvalidCommand | CommandTooLarge | VersionNotActive => {
  const { config } = node.state()
  const needed = machine.sinceVersion?.(command) ?? 0
  if (needed > node.machineVersion()) return new VersionNotActive({ needed, current: node.machineVersion() })
  let bytes: Uint8Array
  try {
    bytes = machine.command.encode(command)
  } catch (cause) {
    return new InvalidCommand({ detail: messageOf(cause) })
  }
  return bytes.byteLength > config.maxCommandBytes
    ? new CommandTooLarge({ bytes: bytes.byteLength, maxBytes: config.maxCommandBytes })
    : bytes
}

/** {@link tryEncode} as an effect. */
export const encode = <Command, Reply, View>(
  machine: Machine<Command, Reply, View>,
  node: CommandLimits,
  command: Command
): Effect.Effect<Uint8Array, RaftErrorReason> =>
  Effect.suspend((): Effect.Effect<Uint8Array, RaftErrorReason> => {
    const bytes = tryEncode(machine, node, command)
    return bytes instanceof Uint8Array ? Effect.succeed(bytes) : Effect.fail(bytes)
  })

/** Converts a reply to the result of the call. */
export interface ReplyConverter<Reply, A> {
  readonly decodeReply: (bytes: Uint8Array) => Reply
  readonly toResult: (position: EntryId, reply: Reply) => A
}

/**
 * Proposes an entry to the current leader, and waits until it is applied. Forwards it if another node leads; then the
 * reply comes as bytes, which `decodeReply` decodes.
 *
 * On the leader this is a single callback without further effects, because throughput depends on this path.
 */
export const propose = <Reply, A>(
  node: ForwardingNode,
  proposal: Proposal,
  converter: ReplyConverter<Reply, A>
): Effect.Effect<A, RaftError> =>
  node.state().role._tag === "Leader"
    ? proposeLocally(node, proposal, {
        onApplied: withUntypedReply(converter),
        onFailed: (reason) =>
          reason._tag === "NotLeader"
            ? proposeAtLeader(node, proposal, converter)
            : Effect.fail(fromReason(reason))
      })
    : proposeAtLeader(node, proposal, converter)

/** A handler for `PendingProposal`, whose replies have no type. */
const withUntypedReply = <Reply, A>(converter: ReplyConverter<Reply, A>) =>
  converter.toResult as (position: EntryId, reply: unknown) => A

const proposeAtLeader = <Reply, A>(
  node: ForwardingNode,
  proposal: Proposal,
  converter: ReplyConverter<Reply, A>
): Effect.Effect<A, RaftError> => {
  const handlers: ProposalHandlers<A, RaftErrorReason> = {
    onApplied: withUntypedReply(converter),
    onFailed: Effect.fail
  }
  const attempt = (leader: NodeId, term: Term): Effect.Effect<A, RaftErrorReason> =>
    leader === node.state().self
      ? proposeLocally(node, proposal, handlers)
      : Effect.flatMap(node.forward(leader, term, proposal), (outcome) =>
          outcome._tag === "Failed"
            ? Effect.fail(outcome.reason)
            : Effect.succeed(converter.toResult(outcome, converter.decodeReply(outcome.reply)))
        )
  return Effect.mapError(atLeader(node, attempt), fromReason)
}

/** What the proposals of one turn have in common. One object for all of them saves memory. */
interface AppendedTurn {
  readonly term: EntryId["term"]
  readonly appendedMillis: number
}

interface AppendedProposal {
  readonly index: LogIndex.LogIndex
  readonly turn: AppendedTurn
  readonly proposal: PendingProposal
}

/** The proposals in this leader's log that are not applied yet, by index. */
export class AppendedProposals implements TimedCalls {
  private readonly byIndex = new PendingCalls<AppendedProposal>()
  /** The number of proposals that have ended: see `RaftMetrics.proposals`. */
  readonly outcomes = { applied: 0, none: 0, unknown: 0 }

  get size(): number {
    return this.byIndex.size
  }

  /** Adds the proposals of a turn. `first` is the position of the first one's entry. */
  add(first: EntryId, proposals: ReadonlyArray<PendingProposal>, nowMillis: number): void {
    const { term } = first
    const turn = { term, appendedMillis: nowMillis }
    proposals.forEach((proposal, i) => {
      const index = LogIndex.plus(first.index, i)
      this.byIndex.put(index, { index, turn, proposal })
    })
    // After all are added, because `onAppended` can resume a caller, and that caller may stop the node. Then `failAll` has
    // to answer the others.
    proposals.forEach((proposal, i) => {
      const index = LogIndex.plus(first.index, i)
      const isPending = this.byIndex.get(index) !== undefined
      if (isPending && proposal.onAppended({ index, term })) this.byIndex.take(index)
    })
  }

  /**
   * Removes and returns the proposal of an entry that is being applied. If another leader's entry has replaced it, the
   * proposal fails with `OutcomeUnknown`, and the result is `undefined`.
   */
  take(position: EntryId): PendingProposal | undefined {
    if (this.byIndex.size === 0) return undefined
    const appended = this.byIndex.take(position.index)
    if (appended === undefined) return undefined
    if (appended.turn.term === position.term) {
      this.outcomes.applied += 1
      return appended.proposal
    }
    this.failUnknown(appended, steppedDown)
    return undefined
  }

  /** Fails proposals that are not in the log. */
  refuse(proposals: ReadonlyArray<PendingProposal>, reason: RaftErrorReason): void {
    this.outcomes.none += proposals.length
    for (const proposal of proposals) proposal.onFailed(reason)
  }

  /** The caller of the entry at `index` does not wait any more. */
  forget(index: LogIndex.LogIndex): void {
    this.byIndex.take(index)
  }

  /** This leader has stepped down. Entries after `commitIndex` may or may not be committed later. */
  failAfter(commitIndex: LogIndex.LogIndex): void {
    this.byIndex
      .takeWhere(({ index }) => index > commitIndex)
      .forEach((appended) => this.failUnknown(appended, steppedDown))
  }

  /** A snapshot has replaced the entries up to `index`, so their replies are unknown. */
  failUpTo(index: LogIndex.LogIndex): void {
    this.byIndex
      .takeWhile((appended) => appended.index <= index)
      .forEach((appended) => this.failUnknown(appended, "the command was committed, but its reply is lost"))
  }

  /** When the oldest pending proposal was appended. */
  oldestMillis(): number | undefined {
    return this.byIndex.oldest()?.turn.appendedMillis
  }

  /**
   * Fails proposals that were appended at `sinceMillis` or earlier. A leader does not step down while followers answer
   * its heartbeats, even if their disks hang, so these may never be committed.
   */
  expire(sinceMillis: number): void {
    this.byIndex
      .takeWhile(({ turn }) => turn.appendedMillis <= sinceMillis)
      .forEach((appended) => this.failUnknown(appended, "it was not applied within the request timeout"))
  }

  /** The node stops. */
  failAll(): void {
    this.byIndex
      .takeWhile(() => true)
      .forEach((appended) => this.failUnknown(appended, "the node stopped before the command was applied"))
  }

  private failUnknown({ index, proposal, turn }: AppendedProposal, detail: string): void {
    this.outcomes.unknown += 1
    proposal.onFailed(new OutcomeUnknown({ index, term: turn.term, detail }))
  }
}

const steppedDown = "the leader stepped down before the command was committed"

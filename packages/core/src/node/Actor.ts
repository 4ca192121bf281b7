/**
 * The actor: the only code that assigns a node's state. It works in turns.
 *
 * A turn takes a batch from the mailbox, applies the rules to it, and then carries out the resulting actions in this
 * order: messages that need no disk write are sent, and with them those of earlier turns
 * whose write is durable by now; new proposals are registered under the index of their entries, or refused; the log
 * writer gets what must become durable; other callers are answered, and the applier gets the new commit index. Up to
 * here a turn is synchronous. Then, if the new state needs other fibers (see `RoleFibers`), the Scope of the role is
 * replaced, which waits only for the old fibers to end.
 */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import { NotLeader, type RaftErrorReason } from "../RaftError.ts"
import type { AdminCalls } from "../calls/AdminCalls.ts"
import type { PendingProposal, AppendedProposals } from "../calls/Proposals.ts"
import type { PendingReads } from "../calls/Reads.ts"
import type { Action, Persist, SendWhenDurable } from "../consensus/Action.ts"
import type { Event } from "../consensus/Event.ts"
import * as NodeState from "../consensus/NodeState.ts"
import * as Replication from "../consensus/Replication.ts"
import * as Transition from "../consensus/Transition.ts"
import type { NodeId } from "../model/NodeId.ts"
import type { RaftMessage } from "../model/RaftMessage.ts"
import type { SnapshotReceiver } from "../snapshots/SnapshotReceiver.ts"
import type { Snapshotter } from "../snapshots/Snapshotter.ts"
import type { RaftTracer } from "../trace/RaftTrace.ts"
import type { Applier } from "./Applier.ts"
import type { LogWriter } from "./LogWriter.ts"
import * as Mailbox from "./Mailbox.ts"
import type { PeerDirectory } from "./PeerDirectory.ts"
import * as Reasons from "./Reasons.ts"
import type { DroppedMessages } from "./DroppedMessages.ts"
import type { RoleScope } from "./RoleFibers.ts"

/**
 * Sends the messages of the rules. Those that depend on a write wait here until it is durable (paper, figure 2: "updated
 * on stable storage before responding").
 */
export class Outbox {
  private readonly send: (to: NodeId, message: RaftMessage) => void
  private heldBack: Array<SendWhenDurable> = []

  constructor(send: (to: NodeId, message: RaftMessage) => void) {
    this.send = send
  }

  /** Sends the messages of a turn, and those that waited for writes up to `durableTicket`. */
  release(actions: ReadonlyArray<Action>, durableTicket: number): void {
    for (const action of actions) {
      if (action._tag === "SendNow") this.send(action.to, action.message)
      else if (action._tag === "SendWhenDurable") this.holdBack(action)
    }
    if (this.heldBack.length > 0) this.releaseUpTo(durableTicket)
  }

  private releaseUpTo(durableTicket: number): void {
    const { heldBack } = this
    // Usually all of them wait for the same write.
    if (heldBack.every(({ ticket }) => ticket > durableTicket)) return
    this.heldBack = heldBack.filter(({ ticket }) => ticket > durableTicket)
    for (const { message, ticket, to } of heldBack) if (ticket <= durableTicket) this.send(to, message)
  }

  /** While a disk hangs, every heartbeat repeats the same acknowledgements. Only the latest of each is kept. */
  private holdBack(action: SendWhenDurable): void {
    const repeated = this.heldBack.findLastIndex(
      ({ message, ticket, to }) =>
        to === action.to && ticket === action.ticket && message._tag === action.message._tag
    )
    if (repeated >= 0) this.heldBack.splice(repeated, 1)
    this.heldBack.push(action)
  }
}

/** The rules that a node runs. Tests replace them with faulty ones, to check that the simulator finds the fault. */
export type Rules = typeof Transition.apply

export const RaftRules = Context.Reference<Rules>("@effect-raft/core/RaftRules", {
  defaultValue: () => Transition.apply
})

/** A busy actor yields after this many turns, or after this time, whichever comes first. */
const maxTurnsInARow = 16
const maxBusyMillis = 2

/** The state of a node. Only turns assign it. */
export interface StateCell {
  state: NodeState.NodeState
}

/** The parts of a node that a turn uses. */
export interface Dependencies<View> {
  readonly rules: Rules
  readonly tracer: RaftTracer
  readonly takeReadings: () => NodeState.Readings
  readonly nowMillis: () => number
  readonly isStopped: () => boolean
  readonly mailbox: Mailbox.Mailbox
  readonly proposals: AppendedProposals
  readonly reads: PendingReads
  readonly adminCalls: AdminCalls
  readonly peerDirectory: PeerDirectory
  readonly roleScope: RoleScope
  readonly outbox: Outbox
  readonly logWriter: LogWriter
  readonly applier: Applier<View>
  readonly snapshotter: Snapshotter
  readonly receiver: SnapshotReceiver
  readonly droppedMessages: DroppedMessages
  /** Role, term, leader or membership has changed, or a leadership transfer has begun or ended. */
  readonly onStatusChange: (before: NodeState.NodeState, after: NodeState.NodeState) => void
}

export interface Actor {
  /** Runs turns until the mailbox is empty. Stops earlier if there is an effect for the actor's fiber, and returns it. */
  readonly work: () => Effect.Effect<void> | undefined
  /**
   * The node stops: answers the proposals that the current turn has taken from the mailbox but not registered yet. Their
   * entries may already be in the log, so the outcome must be `"unknown"`. That holds, because only an exception in the
   * turn can stop the node before they are registered, and `reason` is then `InvariantBroken`.
   */
  readonly failAll: (reason: RaftErrorReason) => void
}

export const make = <View>(node: StateCell, dependencies: Dependencies<View>): Actor => {
  const { isStopped, mailbox, nowMillis, rules, tracer } = dependencies
  const { applier, logWriter, adminCalls, outbox, peerDirectory, reads, roleScope, proposals } = dependencies

  /** Turns since the mailbox was last empty, and when the first of them began. */
  let turnsInARow = 0
  let busySinceMillis = 0
  /** Proposals that the current turn has taken from the mailbox but not handled yet. */
  let unregistered: ReadonlyArray<PendingProposal> = []

  const work = (): Effect.Effect<void> | undefined => {
    while (!isStopped() && !mailbox.isEmpty()) {
      const afterwards = turn(mailbox.takeBatch())
      if (afterwards !== undefined) return afterwards
      if (shouldYield()) return Effect.yieldNow
    }
    return undefined
  }

  // A busy actor yields regularly, so that the event loop can run other tasks.
  const shouldYield = (): boolean => {
    turnsInARow = mailbox.isEmpty() ? 0 : turnsInARow + 1
    if (turnsInARow === 0) return false
    if (turnsInARow < maxTurnsInARow && nowMillis() - busySinceMillis < maxBusyMillis) return false
    turnsInARow = 0
    return true
  }

  /** Runs one turn. The returned effect must run in the actor's fiber before the next turn. */
  const turn = (batch: Mailbox.Batch): Effect.Effect<void> | undefined => {
    const before = node.state
    const { events, proposals: proposed } = Mailbox.turnInputOf(batch, reads)
    unregistered = proposed
    const readings = dependencies.takeReadings()
    if (turnsInARow === 0) busySinceMillis = readings.nowMillis
    const actions: Array<Action> = []
    const unwritten = applyRules(events, readings, actions)
    const { state } = node
    tracer.onTurn?.({ nowMillis: readings.nowMillis, events, before, after: state, actions })

    peerDirectory.onTurn(before, state)
    roleScope.onTurn(state)
    outbox.release(actions, state.durability.durableTicket)
    // From here on, a caller that is answered may stop the node at once. `failAll` must not answer these proposals again.
    unregistered = []
    registerAppended(proposed, actions, readings.nowMillis)
    // This begins the write, and ends it if the store flushes on the event loop. If it fails, the node has stopped
    // here, and Shutdown has answered all callers.
    logWriter.enqueue(unwritten)
    if (isStopped()) return undefined
    if (hasStatusChanged(before, state)) dependencies.onStatusChange(before, state)
    completeTurn(before, actions)
    return effectsAfterTurn(actions)
  }

  /**
   * Applies the rules to `events`, and returns the writes that are still to be done. Storage in memory is written here; a
   * store in files has no `writeNow`, so the log writer gets all writes.
   */
  const applyRules = (
    events: Array<Event>,
    readings: NodeState.Readings,
    actions: Array<Action>
  ): ReadonlyArray<Persist> => {
    const context = { ...readings, emit: (action: Action) => void actions.push(action) }
    for (const event of events) step(event, context, actions)
    let unwritten = persistsFrom(actions, 0)
    let done = logWriter.writeNow(unwritten)
    while (done !== undefined) {
      const firstAction = actions.length
      events.push(done)
      step(done, context, actions)
      unwritten = persistsFrom(actions, firstAction)
      done = logWriter.writeNow(unwritten)
    }
    node.state = Replication.sendAppends(node.state, context.emit)
    return unwritten
  }

  const step = (event: Event, context: NodeState.StepContext, actions: ReadonlyArray<Action>): void => {
    const before = node.state
    const firstAction = actions.length
    tracer.onEvent?.(event)
    node.state = rules(before, event, context)
    tracer.onStep?.({ before, after: node.state, actions: actions.slice(firstAction) })
  }

  /** Registers proposals and membership changes under their log entries, or reports why proposals were refused. */
  const registerAppended = (
    proposed: ReadonlyArray<PendingProposal>,
    actions: ReadonlyArray<Action>,
    appendedMillis: number
  ): void => {
    for (const action of actions) {
      if (action._tag === "ProposalsAppended") {
        proposals.add({ index: action.firstIndex, term: action.term }, proposed, appendedMillis)
      } else if (action._tag === "ProposalsRefused") {
        proposals.refuse(proposed, Reasons.refusal(action.reason, node.state))
      } else if (action._tag === "MembershipAppended") {
        adminCalls.onAppended(action)
      }
    }
  }

  /** Passes snapshots and committed entries to the applier, and answers the callers whose calls have ended. */
  const completeTurn = (before: NodeState.NodeState, actions: ReadonlyArray<Action>): void => {
    const { state } = node
    for (const action of actions) {
      if (action._tag === "KeepSnapshotPiece") dependencies.receiver.keep(action)
      if (action._tag === "RestoreMachine") {
        applier.restore(action.snapshot.lastIndex)
        dependencies.snapshotter.startAfter(action.snapshot.lastIndex)
      }
    }
    const hasSteppedDown = before.role._tag === "Leader" && state.role._tag !== "Leader"
    adminCalls.onTurn(before, state, actions)
    if (hasSteppedDown) proposals.failAfter(state.commitIndex)
    for (const action of actions) {
      if (action._tag === "ReadsConfirmed") {
        applier.whenApplied(action.readIndex, () => reads.confirm(action.readIds))
      } else if (action._tag === "ReadsRefused") {
        reads.fail(action.readIds, new NotLeader({ leader: NodeState.leaderOf(state) }))
      }
    }
    applier.advance(state.log, state.commitIndex)
  }

  /** Replaces the role's Scope if the role has changed, and logs warnings. `undefined` if there is nothing to do. */
  const effectsAfterTurn = (actions: ReadonlyArray<Action>): Effect.Effect<void> | undefined => {
    let afterwards = roleScope.reconcile(node.state)
    for (const action of actions) {
      const warning = warningOf(action)
      if (warning !== undefined) afterwards = Effect.andThen(warning, afterwards ?? Effect.void)
    }
    return afterwards
  }

  const warningOf = (action: Action): Effect.Effect<void> | undefined => {
    if (action._tag === "PeerLostEntries") return Effect.logError(Reasons.describeLostLog(action))
    return action._tag === "MessageDropped" ? dependencies.droppedMessages.onFailedCheck(action) : undefined
  }

  return {
    work,
    failAll: (reason) => {
      for (const proposal of unregistered) proposal.onFailed(reason)
    }
  }
}

export const isPersist = (action: Action): action is Persist => action._tag === "Persist"

const nothing: ReadonlyArray<Persist> = []

/** The `Persist` actions from the index `first` on. Usually there are none. */
const persistsFrom = (actions: ReadonlyArray<Action>, first: number): ReadonlyArray<Persist> => {
  let found: Array<Persist> | undefined
  for (let at = first; at < actions.length; at++) {
    const action = actions[at]!
    if (!isPersist(action)) continue
    if (found === undefined) found = [action]
    else found.push(action)
  }
  return found ?? nothing
}

const hasStatusChanged = (before: NodeState.NodeState, after: NodeState.NodeState): boolean =>
  before.role._tag !== after.role._tag ||
  before.currentTerm !== after.currentTerm ||
  before.membership !== after.membership ||
  NodeState.transferTo(before) !== NodeState.transferTo(after) ||
  NodeState.leaderOf(before) !== NodeState.leaderOf(after)

/**
 * Lets a tracer observe a node: its events and decisions, the messages that it sends, and the entries that it
 * applies. The testing kit uses a tracer to check invariants and to write its trace.
 *
 * In one turn, the node's actor passes a batch of events to the rules in `consensus`, and carries out their
 * actions (see `node/Actor`). The handling of one event is a _step_.
 *
 * The default tracer does nothing, and callbacks that a tracer omits cost nothing. A tracer must be fast,
 * because it is called synchronously. If it throws, the node stops.
 */
import * as Context from "effect/Context"
import type { Stop } from "../errors/Reason.ts"
import type { Action } from "../consensus/Action.ts"
import type { Event } from "../consensus/Event.ts"
import type { NodeState } from "../consensus/NodeState.ts"
import type { LogEntry } from "../model/LogEntry.ts"
import type { LogIndex } from "../model/LogIndex.ts"
import type { NodeId } from "../model/NodeId.ts"
import type { RaftMessage } from "../model/RaftMessage.ts"

/** The effect of one event on the state. */
export interface Step {
  readonly before: NodeState
  readonly after: NodeState
  readonly actions: ReadonlyArray<Action>
}

/** One turn of the actor: its events and their combined effect. */
export interface Turn extends Step {
  readonly nowMillis: number
  readonly events: ReadonlyArray<Event>
}

/**
 * The functions are called in the order in which things happen. `onTurn` follows the steps that it
 * summarizes.
 */
export interface RaftTracer {
  /** The node starts with the state from its storage. */
  readonly onStart?: ((state: NodeState, nowMillis: number) => void) | undefined
  /**
   * Called before the rules process an event. Messages that bypass the rules, such as forwarded commands, are
   * also reported as `Received`.
   */
  readonly onEvent?: ((event: Event) => void) | undefined
  /** Called after the rules have processed an event. */
  readonly onStep?: ((step: Step) => void) | undefined
  readonly onTurn?: ((turn: Turn) => void) | undefined
  /** Called before a message is passed to the transport, which may drop it. */
  readonly onSend?: ((to: NodeId, message: RaftMessage) => void) | undefined
  /** The state machine was restored from a snapshot that ends at `index`. */
  readonly onRestored?: ((index: LogIndex) => void) | undefined
  /** `reply` is what `Application.apply` returned. */
  readonly onApplied?: ((entry: LogEntry, reply: unknown) => void) | undefined
  /** The node is stopping, on request or because of a failure. */
  readonly onStop?: ((reason: Stop) => void) | undefined
}

export const silent: RaftTracer = {}

/** Provide this reference to trace nodes. Its value is a function that creates the tracer for a node. */
export const RaftTrace = Context.Reference<(nodeId: NodeId) => RaftTracer>("@effect-raft/core/RaftTrace", {
  defaultValue: () => () => silent
})

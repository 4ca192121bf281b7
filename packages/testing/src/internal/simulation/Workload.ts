/** The requests of the clients in a simulation, and an optional check of the results. */
import type * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import type * as Stream from "effect/Stream"
import type { RaftError } from "@effect-raft/core/RaftError"
import type { LogIndex } from "@effect-raft/core/LogEntry"
import type { NodeId } from "@effect-raft/core/Identity"
import type { Operation } from "../linearizability/History.ts"
import type { Dice } from "../network/LinkFaults.ts"

/** A request: a command, or a query of the state. */
export type Request<Command, View> =
  | { readonly _tag: "Propose"; readonly command: Command }
  | {
      readonly _tag: "Read"
      readonly query: (view: View) => unknown
      /** Describes the query for readers of the history. */
      readonly about?: string
    }

/** The answer to a request. */
export interface Answer {
  /** The machine's reply or the result of the query. */
  readonly value: unknown
  /** The command's index in the log; 0 for a read. */
  readonly index: LogIndex
}

/** A request with its times and its outcome. */
export type Completed<Command, View> = Operation<Request<Command, View>, Answer>

/** The state of a client that selects its next request. */
export interface Turn<Command, View> {
  /** The only allowed source of random numbers. */
  readonly dice: Dice
  readonly client: number
  /** Number of earlier requests. */
  readonly count: number
  /** The last request and its outcome. */
  readonly last: Pick<Completed<Command, View>, "input" | "outcome"> | undefined
}

/** The nodes, for clients that subscribe to the state machine. */
export interface SubscribedNodes {
  readonly nodeIds: ReadonlyArray<NodeId>
  readonly dice: Dice
  /** The items of a node's state machine; see `Raft.subscribe`. */
  readonly subscribe: (nodeId: NodeId, request: Uint8Array) => Stream.Stream<Uint8Array, RaftError>
}

/**
 * Checks what subscribers have received, after the recovery. `expected` returns all items for a request from a replica that
 * has applied the log without faults. Returns a description of an error, or `undefined`.
 */
export type CheckSubscribers = (
  expected: (request: Uint8Array) => ReadonlyArray<Uint8Array>
) => Effect.Effect<string | undefined>

export interface Workload<Command, View> {
  /** Starts clients that subscribe to the state machine. They must not change it. */
  readonly subscribers?:
    | ((nodes: SubscribedNodes) => Effect.Effect<CheckSubscribers, never, Scope.Scope>)
    | undefined
  /** Returns the next request. The checks detect more errors if the commands differ. */
  readonly next: (turn: Turn<Command, View>) => Request<Command, View>
  /** Checks the whole history. Returns a description of an error, or `undefined`. */
  readonly check?: ((history: ReadonlyArray<Completed<Command, View>>) => string | undefined) | undefined
}

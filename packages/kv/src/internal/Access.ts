/** How the service reaches the state machine: in a node, from a remote client, over HTTP, or in memory. */
import type { Consistency } from "@effect-raft/core/internal/Raft"
import type { RaftError } from "@effect-raft/core/RaftError"
import * as Effect from "effect/Effect"
import type * as Option from "effect/Option"
import type * as Stream from "effect/Stream"
import * as KvError from "../KvError.ts"
import type { KvCommand, KvReply } from "./machine/KvCommand.ts"
import type { RangeAnswer, RangeQuery } from "./machine/KvQuery.ts"
import type { Entry } from "./store/Entry.ts"

export interface Access {
  readonly maxValueBytes: number
  readonly read: (
    key: string,
    consistency: Consistency
  ) => Effect.Effect<Option.Option<Entry>, KvError.KvError>
  readonly range: (query: RangeQuery, consistency: Consistency) => Effect.Effect<RangeAnswer, KvError.KvError>
  /** Proposes a command, and returns the result that `toResult` makes of the reply. */
  readonly write: <A>(command: KvCommand, toResult: ToResult<A>) => Effect.Effect<A, KvError.KvError>
  /** The revision of the state, which includes all writes that were acknowledged before. */
  readonly revision: Effect.Effect<number, KvError.KvError>
  /**
   * Opens a stream of the machine. `request` is called again after a lost connection, when the consumer wants the next item. An item for
   * which `isMiss` holds is emitted only if no other node does better.
   */
  readonly subscribe: (
    request: () => Uint8Array,
    isMiss: (item: Uint8Array) => boolean
  ) => Stream.Stream<Uint8Array, KvError.KvError>
}

/** Converts the reply to a command to the result of the call. */
export type ToResult<A> = (reply: KvReply, command: KvCommand) => Effect.Effect<A, KvError.KvError>

/** Makes `write` of a function that proposes a command. */
export const writeWith =
  (propose: (command: KvCommand) => Effect.Effect<KvReply, RaftError>): Access["write"] =>
  (command, toResult) =>
    Effect.matchEffect(propose(command), {
      onSuccess: (reply) => toResult(reply, command),
      onFailure: (error) => Effect.fail(KvError.fromWrite(error, command))
    })

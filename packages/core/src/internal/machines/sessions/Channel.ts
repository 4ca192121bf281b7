/**
 * The one path from a method to a state machine. It carries bytes: `Methods` encodes and decodes for callers,
 * and the replica for handlers. Only the answer to a query that stays in its process is a value.
 *
 * A channel ends at the node of this process (`LocalChannel`) or at a cluster (`RemoteChannel`). `Session`
 * and `Authorization` wrap one.
 */
import * as Exit from "effect/Exit"
import type * as Effect from "effect/Effect"
import type * as Stream from "effect/Stream"
import type { Caller } from "../../../Caller.ts"
import {
  AccessDenied,
  Forbidden,
  fromReason,
  InvalidCommand,
  InvalidQuery,
  Overloaded,
  QueryTooExpensive,
  type RaftError,
  type SpecificReason,
  ApiMismatch,
  VersionNotActive
} from "../../../RaftError.ts"
import type { AppliedState } from "../model/AppliedState.ts"
import type { AnyDefinition } from "../definition/Machine.ts"
import type { Exit as MethodExit } from "../model/Handler.ts"
import type { OpenOptions, Transition } from "../model/QuerySet.ts"
import * as LocalCause from "../../util/LocalCause.ts"
import { StorageError, toStorageFailure } from "../../raft/ports/RaftStorage.ts"
import { describeError, messageOf } from "../../util/ErrorText.ts"

export interface Channel {
  /**
   * Replicates a command, and returns the reply. Fails with `InvalidCommand` if the bytes are not a command.
   * Interruption drops a command that still waits in front of the log. The caller does not learn that: it may
   * also be applied.
   */
  readonly sendCommand: (command: Uint8Array, options?: SendOptions) => Effect.Effect<Uint8Array, RaftError>
  /** Answers a query. Fails with `InvalidQuery` if the bytes are not a query. */
  readonly query: (query: Uint8Array, options?: AskOptions) => Effect.Effect<Answer, RaftError>
  /**
   * Opens a stream. The node sends only a limited number of bytes before the consumer takes them. Fails with
   * `InvalidQuery` if the state machine rejects the request.
   */
  readonly subscribe: (options: {
    /**
     * A client that has lost its connection calls this again, when the consumer waits for the next item, and
     * continues at any node. So no item is lost or repeated, unless an operator such as `Stream.buffer` reads
     * ahead.
     */
    readonly request: () => Uint8Array
    /**
     * Whether an item says that this node lacks what the request needs. A client then tries the other nodes
     * first.
     */
    readonly isMiss?: ((item: Uint8Array) => boolean) | undefined
    /**
     * The node runs a query for the first item. If it stops responding before that, the stream fails with
     * `QueryStalled`.
     */
    readonly isQuery?: boolean | undefined
    readonly onOpen?: OnOpen | undefined
  }) => Stream.Stream<Uint8Array, RaftError>
  /** `sendCommand` and `query` for a fiber without `Caller.Current`, which save the lookup of the caller. */
  readonly withoutCaller?: Pick<Channel, "sendCommand" | "query"> | undefined
  /** Present if the state is in this process, so that `state()` and live queries read it directly. */
  readonly local?: (() => LocalState) | undefined
  /** The group and node at the other end, as far as they are known, for the spans of methods. */
  readonly attributes?: (() => Readonly<Record<string, string>>) | undefined
}

/** Called each time the request for a stream was sent to a node. `send` updates the stream at that node. */
export type OnOpen = (send: (update: Uint8Array) => void) => void

/** See `CommandOptions`. */
export interface SendOptions {
  readonly token?: number | undefined
  readonly exactlyOnce?: boolean | undefined
  readonly failFast?: boolean | undefined
  /** The command has `renewsLease`, and so does not wait behind the other commands of its process. */
  readonly isRenewal?: boolean | undefined
}

export interface ReadOptions {
  /** Default: "linearizable". */
  readonly consistency?: "linearizable" | "lease" | "stale" | undefined
}

export interface AskOptions extends ReadOptions {
  /** The caller's definition. If a node in this process runs the same one, it does not encode the answer. */
  readonly definition?: AnyDefinition | undefined
}

/** Always bytes, unless the query was asked with a `definition`. */
export type Answer = Uint8Array | MethodExit

/** The state of a replica in this process. */
export interface LocalState {
  /** `f` runs synchronously. */
  readonly read: <A>(f: (applied: AppliedState) => A, options?: ReadOptions) => Effect.Effect<A, RaftError>
  /**
   * The encoded answer to a query, and then each new one. With a `caller`, while the machine's rules allow it
   * to ask.
   */
  readonly follow: (query: Uint8Array, caller?: Caller) => Stream.Stream<Uint8Array, RaftError>
  /** The transitions of a new query set, for a `caller` as in `follow`. */
  readonly followSet: (options: OpenOptions, caller?: Caller) => Stream.Stream<Transition, RaftError>
  /** The applied state, at once. Only for a short check that must not wait behind reads. */
  readonly view: () => AppliedState
  /** Whether the caller has used the idempotency key of this valid command before. */
  readonly isRetry: (command: Uint8Array, caller: Caller) => boolean
  /** Whether a connected member has another API hash. */
  readonly apisDiffer: () => boolean
}

/** The key under which the methods of a SQL machine have `LocalState.apisDiffer`, for its HTTP routes. */
export const apisDifferKey = Symbol("apisDiffer")

export const invalidCommand = (cause: unknown): RaftError =>
  fromReason(new InvalidCommand({ detail: messageOf(cause) }))

/** What a live query throws if its node could not confirm that it is up to date. */
export class UnconfirmedRead extends Error {
  readonly reason: SpecificReason

  constructor(reason: SpecificReason) {
    super(reason.message)
    this.reason = reason
  }
}

/** Why a query has thrown. After a `StorageFailure` the node stops, and a client asks another one. */
export const toQueryFailure = (cause: unknown): SpecificReason => {
  if (cause instanceof UnconfirmedRead) return cause.reason
  if (cause instanceof StorageError) return toStorageFailure(cause)
  return cause instanceof AccessDenied ||
    cause instanceof Forbidden ||
    cause instanceof Overloaded ||
    cause instanceof QueryTooExpensive ||
    cause instanceof ApiMismatch ||
    cause instanceof VersionNotActive
    ? cause
    : LocalCause.attach(new InvalidQuery({ detail: describeError(cause) }), cause)
}

export const invalidQuery = (cause: unknown): RaftError => fromReason(toQueryFailure(cause))

/**
 * Like `Effect.try`, but runs `code` at once, so that `Effect.flatMapEager` continues without a step of the
 * fiber. Only for pure code such as a codec, which on the path of every call costs less than that step.
 */
export const tryEager = <A>(
  code: () => A,
  onThrow: (cause: unknown) => RaftError
): Exit.Exit<A, RaftError> => {
  try {
    return Exit.succeed(code())
  } catch (cause) {
    return Exit.fail(onThrow(cause))
  }
}

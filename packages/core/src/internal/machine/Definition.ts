/**
 * The types of a state machine's definition. A command or query has its schemas and its handler in one place, and the
 * handler's types are inferred from the schemas.
 */
import type * as Effect from "effect/Effect"
import type * as Schema from "effect/Schema"
import type * as Stream from "effect/Stream"
import type { RaftError } from "../../RaftError.ts"
import type { ApplyMeta, BinaryCodec, Restoration } from "../model/Machine.ts"

/** A schema without services, because handlers and codecs are synchronous. */
export type PlainSchema = Schema.ConstraintCodec<unknown, unknown>

// --- the state ----------------------------------------------------------------------------------------

/**
 * A state in a mutable data structure, instead of an immutable value with a Schema. A handler must not throw, except a
 * `CommandDefect` before it has changed anything: after any other exception the state is unknown, and every node stops.
 */
export interface Structure<State> {
  /** As `Instance.snapshot` in the module `Machine`. */
  readonly snapshot: (state: State) => Iterable<Uint8Array>
  /** Begins to decode a snapshot that was taken with this version of the state machine. */
  readonly restore: (version: number) => StructureRestoration<State>
}

/** Decodes a snapshot. `finish` returns the new state. */
export interface StructureRestoration<State> extends Pick<Restoration, "add"> {
  readonly finish: () => State
}

// oxlint-disable-next-line typescript/no-explicit-any -- `snapshot` takes a state, so no other structure is a Structure<unknown>
export type AnyStructure = Structure<any>

export type StateOf<S> = S extends PlainSchema ? S["Type"] : S extends Structure<infer State> ? State : never

/** A value; for a {@link Structure} a function, because every node needs its own. */
export type InitialOf<S> = S extends PlainSchema ? S["Type"] : () => StateOf<S>

// --- the types of a command or query ------------------------------------------------------------------

/** The schema with the name `K`, or `unknown` if it was left out. */
export type At<Schemas, K> = K extends keyof Schemas ? Schemas[K] : unknown
export type Payload<P> = unknown extends P ? {} : P extends Schema.Struct.Fields ? Schema.Struct.Type<P> : {}
export type Success<S> = unknown extends S ? void : S extends Schema.Top ? S["Type"] : void
export type Failure<S> = unknown extends S ? never : S extends Schema.Top ? S["Type"] : never

/** The result of `apply`: the next state and the reply, or an error, which leaves the state unchanged. */
export type Outcome<State, A, E> =
  | ([A] extends [void]
      ? { readonly state: State; readonly error?: undefined }
      : { readonly state: State; readonly success: A; readonly error?: undefined })
  | ([E] extends [never] ? never : { readonly error: E; readonly state?: undefined })

// The definition is inferred from one record for each kind of schema, and one for the handlers.

export type Payloads<P> = { readonly [K in keyof P]: { readonly payload?: P[K] & Schema.Struct.Fields } }
export type Successes<A> = { readonly [K in keyof A]: { readonly success?: A[K] & PlainSchema } }
export type Errors<E> = { readonly [K in keyof E]: { readonly error?: E[K] & PlainSchema } }
export type Appliers<State, P, Out> = {
  readonly [K in keyof Out]: {
    /** The version of the state machine that introduced this command. Default: 0. */
    readonly since?: number
    readonly apply: (state: State, payload: Payload<At<P, K>>, meta: ApplyMeta) => Out[K]
  }
}
export type Readers<State, P, Out> = {
  readonly [K in keyof Out]: { readonly read: (state: State, payload: Payload<At<P, K>>) => Out[K] }
}

/** A command as a value, as in `changes` and in simulations. */
export type CommandOf<P> = {
  readonly [K in keyof P]: Simplify<{ readonly _tag: K } & Payload<P[K]>>
}[keyof P]

type Simplify<T> = { [K in keyof T]: T[K] } & {}

/** Codecs to use instead of the binary encoding of the schemas. */
export interface Codecs<Command> {
  readonly command?: BinaryCodec<Command>
}

// --- the methods --------------------------------------------------------------------------------------

/**
 * How recent the state is that a query sees (see `Raft.Consistency`). At a remote client "lease" is the same as
 * "linearizable".
 */
export interface QueryOptions {
  readonly consistency?: "linearizable" | "lease" | "stale" | undefined
}

export interface CommandOptions {
  /**
   * A fencing token of `Leadership.run`. The command is applied only if no other leader was elected since. Otherwise it
   * fails with `StaleToken`.
   */
  readonly token?: number | undefined
}

/** Fields with a constructor default can be left out. The caller computes them, so they may be random. */
type Input<P> = unknown extends P ? {} : P extends Schema.Struct.Fields ? Schema.Struct.MakeIn<P> : {}

type Method<P, A, E, Options> =
  {} extends Input<P>
    ? (payload?: Input<P>, options?: Options) => Effect.Effect<A, E | RaftError>
    : (payload: Input<P>, options?: Options) => Effect.Effect<A, E | RaftError>

type Followed<P, A> = {
  /**
   * The answer of one node, which may be behind the leader, and then each new one. Answers that are replaced quickly may
   * be left out. A remote client continues at another node; in a node, the stream fails when the node stops
   * or is not up to date (see `Raft.outdated`).
   */
  readonly changes: {} extends Input<P>
    ? (payload?: Input<P>) => Stream.Stream<A, RaftError>
    : (payload: Input<P>) => Stream.Stream<A, RaftError>
}

export type Methods<CP, CA, CE, QP, QA> = {
  readonly [K in keyof CP]: Method<CP[K], Success<At<CA, K>>, Failure<At<CE, K>>, CommandOptions>
} & {
  readonly [K in keyof QP]: Method<QP[K], Success<At<QA, K>>, never, QueryOptions> &
    Followed<QP[K], Success<At<QA, K>>>
}

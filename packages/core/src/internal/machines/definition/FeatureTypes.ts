/**
 * The types of the arguments and the result of `StateMachine.implement` and `SqlMachine.implement`, which
 * join a contract with its handlers (see `Feature.ts`).
 *
 * Throughout, `C` is the contract, and `Others` stands for the contracts in the option `schedules`.
 */
import type { CertificateRole } from "../../../CertificateRole.ts"
import type { Contract, Failure, Methods, Payload, Success } from "../../../Contract.ts"
import type { QueryMeta } from "../model/ApplyMeta.ts"
import type { Allow, Crons, KnownFields, ReadResult } from "./Definition.ts"
import type { JobOptions } from "./JobPolicy.ts"
import type { AnyCommand, AnyQuery } from "./Machine.ts"

type Commands<C> = Methods<C, "commands">
type Queries<C> = Methods<C, "queries">
type Jobs<C> = Methods<C, "jobs">

/** Each method in a union of records of methods, as a value `{ _tag, ...payload }`. */
type Tagged<All> = All extends unknown
  ? { [K in keyof All & string]: { readonly _tag: K } & Payload<All[K]> }[keyof All & string]
  : never

/** The commands and jobs of the contracts in the union `C`, as values. */
export type Item<C> = Extract<Tagged<Commands<C> | Jobs<C>>, { readonly _tag: string }>

/**
 * The names of the commands that can be the `onFailure` of `Job`: those that need no more than the job's
 * payload and its last error.
 */
type FailureCommand<All, Job> = All extends unknown
  ? {
      [K in keyof All]: Payload<Job> & { readonly error: string } extends Payload<All[K]> ? K : never
    }[keyof All]
  : never

/**
 * The second argument of `implement`: the functions for each command and query of the contract, and the
 * options for each job. `Results` has the result of `apply` for each command.
 */
export type Handlers<
  C,
  Others,
  State,
  ReadState,
  Meta,
  Results extends Record<keyof Commands<C>, unknown>
> = {
  readonly [K in keyof Commands<C>]: {
    readonly allow: Allow<ReadState, Payload<Commands<C>[K]>>
    readonly apply: (state: State, payload: Payload<Commands<C>[K]>, meta: Meta) => Results[K]
    readonly role?: CertificateRole
    readonly freesSpace?: boolean
    readonly renewsLease?: boolean
  }
} & {
  readonly [K in keyof Queries<C>]: {
    readonly allow: Allow<ReadState, Payload<Queries<C>[K]>>
    readonly read: (
      state: ReadState,
      payload: Payload<Queries<C>[K]>,
      meta: QueryMeta
    ) => ReadResult<Success<Queries<C>[K]>, Failure<Queries<C>[K]>>
  }
} & {
  readonly [K in keyof Jobs<C>]?: Omit<JobOptions, "onFailure"> & {
    readonly onFailure?: FailureCommand<Commands<C | Others>, Jobs<C>[K]>
  }
}

/** The last argument of `implement`. */
export interface Options<C, Others extends ReadonlyArray<Contract>> {
  /**
   * The contracts of other features of the machine, whose commands and jobs `meta.schedule`, `onFailure` and
   * `crons` may name.
   */
  readonly schedules?: Others
  /**
   * Commands and jobs that run periodically, as in `Service`. The machine runs the crons of both its features
   * and its class; their names must be unique.
   */
  readonly crons?: NoInfer<Crons<Item<C | Others[number]>>>
}

/**
 * The result of `implement`, to be spread into the definition of a machine. The compiler infers it, and names
 * it in declaration files. `implement` has already checked the handlers' results, so here they have the type
 * `never`, which fits every definition.
 *
 * @since 0.1.0
 * @category models
 */
export interface Feature<C, State, ReadState = State> {
  readonly commands: {
    readonly [K in keyof Methods<C, "commands">]: Methods<C, "commands">[K] & {
      readonly apply: (state: State) => never
    }
  }
  readonly queries: {
    readonly [K in keyof Methods<C, "queries">]: Methods<C, "queries">[K] & {
      readonly read: (state: ReadState) => never
    }
  }
  readonly jobs: Methods<C, "jobs">
}

// --- rejecting misspelled names -----------------------------------------------------------------------
//
// The compiler does not look for excess properties in an argument whose type it infers. So `implement`
// intersects such an argument with one of these types, which require each wrong name to be a certain string.
// That string then appears in the compiler's message.

/** Rejects each field of `Given` that is not among the names `Known`. */
type OnlyFields<Given, Known> = { readonly [Field in Exclude<keyof Given, Known>]: "an unknown field" }

/** For the handlers `H`. `Expected` is their {@link Handlers}, and `S` is the Schema of the state. */
export type KnownNames<S, H, Expected> = {
  readonly [Name in keyof H]: Name extends keyof Expected
    ? OnlyFields<H[Name], keyof NonNullable<Expected[Name]>> & KnownStateFields<S, H[Name]>
    : "a name that the contract lacks"
}

/**
 * For the state that a command's `apply` returns.
 *
 * `KnownFields` has only the optional field `state`, and the compiler rejects a value that shares no field
 * with such a "weak" type. `& object` turns that off, so that `apply` may return just `{ error }`.
 */
type KnownStateFields<S, Handler> = Handler extends { readonly apply: (...args: infer Args) => infer Result }
  ? { readonly apply: (...args: Args) => KnownFields<S, Result> & object }
  : unknown

/** For the contract `C` and its methods. */
export type KnownContract<C> = {
  readonly [Kind in keyof C]: Kind extends keyof MethodFields
    ? { readonly [Name in keyof C[Kind]]: OnlyFields<C[Kind][Name], MethodFields[Kind]> }
    : "an unknown field"
}

/** What a contract may say about each kind of method: its Schemas and options, but none of its functions. */
interface MethodFields {
  readonly commands: Exclude<keyof AnyCommand, "allow" | "apply">
  readonly queries: Exclude<keyof AnyQuery, "allow" | "read">
  readonly jobs: "payload" | keyof JobOptions
}

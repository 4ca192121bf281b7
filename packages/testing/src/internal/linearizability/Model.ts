/**
 * Describes an object to the checker: its sequential behaviour, and optional hints that make the search
 * faster.
 */
import type { Operation } from "./History.ts"

/**
 * The output of an operation with an unknown outcome.
 *
 * @since 0.1.0
 * @category models
 */
export const Unknown: unique symbol = Symbol("Unknown")
export type Unknown = typeof Unknown

/** What an operation with a given output requires of the state before it. */
export type Need<State> =
  /** Possible in every state, always with the same state after it. */
  | { readonly _tag: "Nothing" }
  /**
   * Requires exactly this state. In any other it is impossible or, if its outcome is unknown, changes
   * nothing.
   */
  | { readonly _tag: "State"; readonly state: State }
  /** The requirement is not known. */
  | { readonly _tag: "Anything" }

/** The operations of one independent part of an object, such as one key. */
export interface Part<Input, Output> {
  readonly name: string
  readonly operations: ReadonlyArray<Operation<Input, Output>>
}

/**
 * The sequential behaviour of an object. Only `initial`, `step` and `key` are required; the rest makes the
 * search faster.
 *
 * @since 0.1.0
 * @category models
 */
export interface Model<State, Input, Output> {
  readonly initial: State

  /**
   * Returns the state after an operation, or `undefined` if the operation cannot have this output in this
   * state. Must be deterministic and must not mutate the state or the input. With `Unknown` every output is
   * possible.
   */
  readonly step: (state: State, input: Input, output: Output | Unknown) => State | undefined

  /** Returns the same string for two states if and only if they are equal. */
  readonly key: (state: State) => string

  /** Splits a history into independent parts. Default: one part. */
  readonly partition?: (
    operations: ReadonlyArray<Operation<Input, Output>>
  ) => ReadonlyArray<Part<Input, Output>>

  /**
   * Returns a faster model with the same verdict for these operations: it may combine states that they cannot
   * distinguish, and may reject an unknown operation if ignoring it does no harm.
   */
  readonly narrow?: (operations: ReadonlyArray<Operation<Input, Output>>) => Model<State, Input, Output>

  /** Whether an operation with this output leaves all states unchanged. Default: no. */
  readonly isReadOnly?: (input: Input, output: Output | Unknown) => boolean

  /** What an operation with this output requires of the state. Default: anything. */
  readonly needs?: (input: Input, output: Output | Unknown) => Need<State>

  /**
   * The state after an operation with this output, if it is the same for all states in which the operation is
   * possible and has an effect. Default: unknown.
   */
  readonly result?: (input: Input, output: Output | Unknown) => State | undefined

  /**
   * For operations without a `result`, such as an append: `canGrow` tells whether a series of them can lead
   * from one state to another, `canComplete` whether one of them can result in `to`. Default: yes.
   */
  readonly canGrow?: (from: State, to: State) => boolean
  readonly canComplete?: (input: Input, to: State) => boolean

  /** Inputs that map to the same string have the same effect. Default: all differ. */
  readonly inputKey?: (input: Input) => string

  /** Text for error messages. Default: JSON. */
  readonly describe?: (input: Input, output: Output | Unknown) => string
  readonly describeState?: (state: State) => string
}

/**
 * Describes the object under test, such as a register or a key-value store, to the linearizability checker
 * (see `Linearizability`). A _model_ says how the object behaves if it runs one operation at a time. The
 * checker then searches for an order of the recorded operations that the model accepts. `KvModel` is a
 * complete example.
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
  /** It is possible in every state, and always leads to the same state. A write is an example. */
  | { readonly _tag: "Nothing" }
  /**
   * It requires exactly this state, like a read that has returned a value. In any other state it is
   * impossible or, if its outcome is unknown, changes nothing.
   */
  | { readonly _tag: "State"; readonly state: State }
  /** The model makes no promise: the operation may depend on the state in any way. */
  | { readonly _tag: "Anything" }

/** The operations of one independent part of an object, such as one key. */
export interface Part<Input, Output> {
  readonly name: string
  readonly operations: ReadonlyArray<Operation<Input, Output>>
}

/**
 * The behaviour of an object that runs one operation at a time. Only `initial`, `step` and `key` are
 * required. The other members make the search faster, or its messages clearer. The checker trusts them, so a
 * wrong hint can cause a wrong verdict.
 *
 * @since 0.1.0
 * @category models
 */
export interface Model<State, Input, Output> {
  /** The state before the first operation. */
  readonly initial: State

  /**
   * Returns the state after an operation, or `undefined` if the operation cannot have this output in this
   * state. Must be deterministic and must not mutate the state or the input. If the client got no answer,
   * `output` is `Unknown`, which stands for whatever the operation would return in this state.
   */
  readonly step: (state: State, input: Input, output: Output | Unknown) => State | undefined

  /** Returns the same string for two states if and only if they are equal. */
  readonly key: (state: State) => string

  /**
   * Splits a history into independent parts, such as keys, which are checked separately. Default: one part.
   */
  readonly partition?: (
    operations: ReadonlyArray<Operation<Input, Output>>
  ) => ReadonlyArray<Part<Input, Output>>

  /**
   * Returns a model that gives the same verdict for these operations, but is faster to search. It may combine
   * states that the operations cannot tell apart. Its `step` may also reject an operation with an unknown
   * outcome, if no valid order depends on that operation taking effect there.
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
   * Whether a series of operations that have no `result`, such as appends, could lead from one state to
   * another. With this and `canComplete`, the search can tell early that a state can no longer occur. If in
   * doubt, return true. Default: yes.
   */
  readonly canGrow?: (from: State, to: State) => boolean

  /**
   * Whether an operation that has no `result` could be the last step to the state `to`. For example,
   * appending `"c"` can complete `"abc"`, but not `"ab"`. Default: yes.
   */
  readonly canComplete?: (input: Input, to: State) => boolean

  /**
   * Returns a string that is the same only for inputs with the same effect. Among such operations with an
   * unknown outcome, the search then tries only one at a time. Default: all inputs differ.
   */
  readonly inputKey?: (input: Input) => string

  /** Describes an operation in the message of a failed check. Default: JSON. */
  readonly describe?: (input: Input, output: Output | Unknown) => string

  /** Describes a state in the message of a failed check. Default: JSON. */
  readonly describeState?: (state: State) => string
}

/**
 * Running copies of state machines with an immutable state.
 */
import type * as Schema from "effect/Schema"
import { type ApplyMeta, CommandDefect, type Instance, restoration, verified } from "../model/Machine.ts"
import * as BinaryCodec from "../../BinaryCodec.ts"

/** A factory of instances with an immutable state, for `Machine.Service`. */
export const reducer = <Command, Reply, State, StateE>(machine: {
  readonly state: Schema.ConstraintCodec<State, StateE>
  readonly initial: NoInfer<State>
  readonly apply: (
    state: State,
    command: Command,
    meta: ApplyMeta
  ) => { readonly state: NoInfer<State>; readonly reply: Reply }
  /** Converts the state when the group changes to a newer version. Default: the state stays the same. */
  readonly upgrade?: (
    state: NoInfer<State>,
    versions: { readonly from: number; readonly to: number }
  ) => NoInfer<State>
}): (() => Instance<Command, Reply, State>) => {
  const codec = verified(BinaryCodec.fromSchema(machine.state))
  return () => {
    let state: State = machine.initial
    return {
      apply: (command, meta) => {
        const result = attempt(() => machine.apply(state, command, meta))
        state = result.state
        return result.reply
      },
      view: () => state,
      snapshot: () => {
        const taken = state
        // The state is encoded while the iterator is consumed, not now.
        return { [Symbol.iterator]: () => encoded(codec, taken) }
      },
      restore: () =>
        restoration((snapshot) => {
          state = codec.decode(snapshot)
        }),
      upgrade: (from, to) => {
        state = machine.upgrade?.(state, { from, to }) ?? state
      }
    }
  }
}

/**
 * Calls a handler of an immutable state, which is unchanged after it throws, so that only this command fails.
 *
 * That is not safe when the stack or memory is exhausted. How deep a recursion can go depends on the process, so another
 * node may have applied the command, and the states would differ. Then the node stops.
 */
export const attempt = <A>(handle: () => A, command = "a command"): A => {
  try {
    return handle()
  } catch (cause) {
    throw isShortage(cause) ? new HandlerExhausted(command, cause) : new CommandDefect(cause)
  }
}

const isShortage = (cause: unknown): cause is RangeError =>
  cause instanceof RangeError && /call stack|allocation failed/i.test(cause.message)

class HandlerExhausted extends Error {
  constructor(command: string, cause: RangeError) {
    super(
      `the handler of ${command} used up the stack or the memory of this process (${cause.message}). The node stops, ` +
        "because others may have applied the command. Look for a recursion without end, and start all nodes with the " +
        "corrected program: their data is intact, and they apply the command again",
      { cause }
    )
  }
}

/** Encodes a state when the first piece is consumed. */
export function* encoded<State>(codec: BinaryCodec.BinaryCodec<State>, state: State): Generator<Uint8Array> {
  yield codec.encode(state)
}

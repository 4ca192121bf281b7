/**
 * The model of a single register with read, write and compare-and-set (`cas`), for the tests of the
 * linearizability checker. A _model_ says how an object behaves if it runs one operation at a time. The
 * output `Unknown` means that the client got no answer, so it matches any result.
 */
import { type Model, Unknown } from "../../src/internal/linearizability/Model.ts"

/** `null` is the value before the first write. */
export type RegisterValue = string | number | boolean | null

export type RegisterInput =
  | { readonly op: "read" }
  | { readonly op: "write"; readonly value: RegisterValue }
  | { readonly op: "cas"; readonly from: RegisterValue; readonly to: RegisterValue }

/**
 * A `read` returns the value, and a `cas` whether it has replaced the value. The output of a `write` is
 * ignored.
 */
export type RegisterOutput = RegisterValue

/**
 * `step` defines the behaviour: it returns the next state, or `undefined` if the output is impossible. The
 * members from `isReadOnly` to `inputKey` are hints that speed up the search. `Model` documents each of
 * them.
 */
export const RegisterModel: Model<RegisterValue, RegisterInput, RegisterOutput> = {
  initial: null,
  step: (state, input, output) => {
    switch (input.op) {
      case "read":
        return output === Unknown || output === state ? state : undefined
      case "write":
        return input.value
      case "cas": {
        const swaps = state === input.from
        const claimsToSwap = output !== false
        if (output !== Unknown && claimsToSwap !== swaps) return undefined
        return swaps ? input.to : state
      }
    }
  },
  key: (state) => JSON.stringify(state),
  isReadOnly: (input, output) => input.op === "read" || (input.op === "cas" && output === false),
  needs: (input, output) => {
    switch (input.op) {
      case "read":
        return output === Unknown ? { _tag: "Anything" } : { _tag: "State", state: output }
      case "write":
        return { _tag: "Nothing" }
      case "cas":
        // A refused swap fits every state but one, which only "Anything" can express.
        return output === false ? { _tag: "Anything" } : { _tag: "State", state: input.from }
    }
  },
  result: (input) => {
    switch (input.op) {
      case "read":
        return undefined
      case "write":
        return input.value
      case "cas":
        return input.to
    }
  },
  inputKey: (input) => JSON.stringify(input),
  describe: (input, output) => {
    const text = (value: RegisterValue) => JSON.stringify(value)
    if (input.op === "write") return `write ${text(input.value)}`
    const asked = input.op === "read" ? "read" : `cas ${text(input.from)} to ${text(input.to)}`
    return output === Unknown ? asked : `${asked} → ${text(output)}`
  }
}

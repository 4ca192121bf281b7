/**
 * Generates operation histories for the tests of the linearizability checker. A _history_ is a list of
 * operations on a key-value store, each with the times of its call and its return, and its outcome: "Ok" with
 * an output, "Fail" if it had no effect, or "Unknown" if it may have had one. All operations here use the
 * same key.
 *
 * - {@link randomHistory} has random outputs, so it may or may not be linearizable.
 * - {@link longHistory} is always linearizable, because a sequential store has produced its outputs.
 * - {@link shortFalsifiedHistory} is a `longHistory` of seven operations, in which one read may have been
 *   falsified.
 * - {@link withStaleRead} turns a `longHistory` into one that is not linearizable.
 *
 * The same seed gives the same history. Reordering the calls of `rng` would change the histories of all
 * seeds.
 */
import { makeRng, type Rng } from "../../src/Faults.ts"
import type { Outcome } from "../../src/internal/linearizability/History.ts"
import type { KvInput, KvOperation, KvOutput } from "../../src/internal/linearizability/KvModel.ts"

/** What a history consists of. The number for each kind of operation is its relative weight. */
export interface Mix {
  readonly get: number
  readonly put: number
  readonly append: number
  readonly cas: number
  readonly delete: number
  /** The probability that an outcome is unknown, from 0 to 1. */
  readonly unknown: number
}

const none = { get: 0, put: 0, append: 0, cas: 0, delete: 0, unknown: 0 }

/** The mixes that the tests use, by the name that appears in their titles. */
export const mixes = {
  register: { ...none, get: 5, put: 5 },
  "register with unknown writes": { ...none, get: 5, put: 5, unknown: 0.3 },
  "mostly writes": { ...none, get: 2, put: 8, unknown: 0.1 },
  "compare and set": { ...none, get: 4, put: 3, cas: 3, unknown: 0.1 },
  appends: { ...none, get: 3, append: 7, unknown: 0.2 },
  everything: { get: 4, put: 2, append: 2, cas: 1, delete: 1, unknown: 0.1 }
} satisfies Record<string, Mix>

/** Draws a kind of operation according to the weights of the mix. */
const pickOp = (rng: Rng, mix: Mix): KvInput["op"] => {
  const ops = ["get", "put", "append", "cas", "delete"] as const
  const totalWeight = ops.reduce((sum, op) => sum + mix[op], 0)
  let remainingWeight = rng.next() * totalWeight
  for (const op of ops) {
    remainingWeight -= mix[op]
    if (remainingWeight < 0) return op
  }
  return "get"
}

/** Builds an operation's input. It ignores `value` and `expected` if that kind of operation has none. */
const inputOf = (op: KvInput["op"], value: string, expected: string | null): KvInput => {
  switch (op) {
    case "get":
    case "delete":
      return { op, key: "k" }
    case "put":
    case "append":
      return { op, key: "k", value }
    case "cas":
      return { op, key: "k", expected, value }
  }
}

/**
 * Two to seven operations with random outputs. There are only a few values, so the outputs often fit by
 * chance. The times are small integers, so one operation often begins exactly when another returns.
 */
export const randomHistory = (seed: number, mix: Mix): Array<KvOperation> => {
  const rng = makeRng(seed)
  const values = ["a", "b", "ab"]
  const count = 2 + rng.below(6)
  const spanNanos = 4 + rng.below(12)
  return Array.from({ length: count }, (_, client) => {
    const input = inputOf(pickOp(rng, mix), rng.oneOf(values), rng.oneOf([...values, null]))
    const callNanos = rng.below(spanNanos)
    const returnNanos = callNanos + rng.below(6)
    return { client, input, callNanos, returnNanos, outcome: smallOutcome(rng, input, mix) }
  })
}

/** The probability that an operation of a `randomHistory` has the outcome "Fail". */
const failureChance = 0.05

/** Draws an outcome that is plausible for this kind of operation, regardless of the other operations. */
const smallOutcome = (rng: Rng, { op }: KvInput, mix: Mix): Outcome<KvOutput> => {
  const chance = rng.next()
  if (chance < failureChance) return { _tag: "Fail" }
  if (chance < failureChance + mix.unknown) return { _tag: "Unknown" }
  if (op === "get") {
    return { _tag: "Ok", output: rng.oneOf(mix.append > 0 ? [null, "a", "ab", "ba"] : [null, "a", "b"]) }
  }
  if (op === "cas") return { _tag: "Ok", output: rng.next() < 0.5 }
  return { _tag: "Ok", output: op === "delete" ? rng.oneOf([true, false, null]) : null }
}

/**
 * A linearizable history of `count` operations. Each client waits for an operation to return before it calls
 * the next. Each operation takes effect at a moment between its call and its return, but one with an unknown
 * outcome does so only half of the time. No two operations write the same value. The result is in the order
 * in which the operations take effect.
 */
export const longHistory = (options: {
  readonly seed: number
  readonly count: number
  readonly clients: number
  readonly mix: Mix
}): Array<KvOperation> => {
  const rng = makeRng(options.seed)

  // First choose the times. The next operation always goes to the client that has been idle for longest.
  const idleSinceNanos = Array.from({ length: options.clients }, () => 0)
  const times = Array.from({ length: options.count }, (_, id) => {
    const client = idleSinceNanos.indexOf(Math.min(...idleSinceNanos))
    const callNanos = idleSinceNanos[client]! + rng.next() * 10
    const effectNanos = callNanos + rng.next() * 50
    const returnNanos = effectNanos + rng.next() * 50
    idleSinceNanos[client] = returnNanos
    return { id, client, callNanos, effectNanos, returnNanos }
  })
  times.sort((a, b) => a.effectNanos - b.effectNanos)

  // Then choose the operations, and run them one at a time to get their outputs.
  const operations: Array<KvOperation> = []
  let state: string | null = null
  for (const { id, client, callNanos, returnNanos } of times) {
    // Most compare-and-sets expect the current value, so that they succeed.
    const expected = rng.next() < 0.7 ? state : valueOf(rng.below(id))
    const input = inputOf(pickOp(rng, options.mix), valueOf(id), expected)
    const isUnknown = input.op !== "get" && rng.next() < options.mix.unknown
    const outcome: Outcome<KvOutput> = isUnknown
      ? { _tag: "Unknown" }
      : { _tag: "Ok", output: answerIn(state, input) }
    const takesEffect = !isUnknown || rng.next() < 0.5
    if (takesEffect) state = stateAfter(state, input)
    operations.push({ client, input, callNanos, returnNanos, outcome })
  }
  return operations
}

/** The value that the operation with this id writes. The semicolon separates the values that are appended. */
const valueOf = (id: number): string => `v${id};`

/** The key's value after a sequential store has run the operation. */
const stateAfter = (state: string | null, input: KvInput): string | null => {
  switch (input.op) {
    case "get":
      return state
    case "put":
      return input.value
    case "append":
      return (state ?? "") + input.value
    case "cas":
      return state === input.expected ? input.value : state
    case "delete":
      return null
  }
}

/** What a sequential store answers to the operation if the key has this value. */
const answerIn = (state: string | null, input: KvInput): KvOutput => {
  if (input.op === "get") return state
  return input.op === "cas" ? state === input.expected : null
}

/**
 * Seven operations of two to four clients, as `longHistory` generates them. For 70 % of the seeds, one read
 * then gets the answer of a random read, or the value of operation 1. The result may still be linearizable.
 */
export const shortFalsifiedHistory = (seed: number, mix: Mix): Array<KvOperation> => {
  const rng = makeRng(seed)
  const operations = longHistory({ seed, count: 7, clients: 2 + rng.below(3), mix })
  const reads = operations.filter(({ input, outcome }) => input.op === "get" && outcome._tag === "Ok")
  if (reads.length === 0 || rng.next() < 0.3) return operations
  const falsified = rng.oneOf(reads)
  const outcome = rng.oneOf([rng.oneOf(reads).outcome, { _tag: "Ok", output: valueOf(1) } as const])
  return operations.map((operation) => (operation === falsified ? { ...operation, outcome } : operation))
}

/**
 * Makes a `longHistory` non-linearizable. It finds three reads that don't overlap, of which the first two
 * have returned different values, and gives the third the answer of the first. The key would then have
 * returned to an earlier value, which is impossible, because no value is written twice.
 */
export const withStaleRead = (operations: ReadonlyArray<KvOperation>): Array<KvOperation> => {
  const reads = operations.filter(
    ({ input, outcome }) => input.op === "get" && outcome._tag === "Ok" && outcome.output !== null
  )
  // The third read is near the end, so the checker has to get through most of the history to find it.
  const third = reads[Math.floor(reads.length * 0.9)]!
  const second = reads.findLast(({ returnNanos }) => returnNanos < third.callNanos)!
  const first = reads.findLast(
    ({ returnNanos, outcome }) =>
      returnNanos < second.callNanos && outputOf(outcome) !== outputOf(second.outcome)
  )!
  return operations.map((operation) =>
    operation === third ? { ...operation, outcome: first.outcome } : operation
  )
}

const outputOf = (outcome: Outcome<KvOutput>): KvOutput | undefined =>
  outcome._tag === "Ok" ? outcome.output : undefined

/**
 * Histories derived from a seed: small ones that may be linearizable or not, and long ones that are, because
 * a sequential store answered them.
 */
import { makeRng, type Rng } from "../../src/Faults.ts"
import type { Outcome } from "../../src/internal/linearizability/History.ts"
import type { KvInput, KvOperation, KvOutput } from "../../src/internal/linearizability/KvModel.ts"

/** The frequency of each operation, and the share with an unknown outcome. */
export interface Mix {
  readonly get: number
  readonly put: number
  readonly append: number
  readonly cas: number
  readonly delete: number
  readonly unknown: number
}

const none = { get: 0, put: 0, append: 0, cas: 0, delete: 0, unknown: 0 }

export const mixes = {
  register: { ...none, get: 5, put: 5 },
  "register with unknown writes": { ...none, get: 5, put: 5, unknown: 0.3 },
  "mostly writes": { ...none, get: 2, put: 8, unknown: 0.1 },
  "compare and set": { ...none, get: 4, put: 3, cas: 3, unknown: 0.1 },
  appends: { ...none, get: 3, append: 7, unknown: 0.2 },
  everything: { get: 4, put: 2, append: 2, cas: 1, delete: 1, unknown: 0.1 }
} satisfies Record<string, Mix>

const pickOp = (rng: Rng, mix: Mix): KvInput["op"] => {
  const ops = ["get", "put", "append", "cas", "delete"] as const
  let left = rng.next() * ops.reduce((sum, op) => sum + mix[op], 0)
  return ops.find((op) => (left -= mix[op]) < 0) ?? "get"
}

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

/** At most seven operations with few values and times that often touch. */
export const smallHistory = (seed: number, mix: Mix): Array<KvOperation> => {
  const rng = makeRng(seed)
  const values = ["a", "b", "ab"]
  const count = 2 + rng.below(6)
  const span = 4 + rng.below(12)
  return Array.from({ length: count }, (_, client) => {
    const input = inputOf(pickOp(rng, mix), rng.oneOf(values), rng.oneOf([...values, null]))
    const callNanos = rng.below(span)
    const returnNanos = callNanos + rng.below(6)
    return { client, input, callNanos, returnNanos, outcome: smallOutcome(rng, input, mix) }
  })
}

const smallOutcome = (rng: Rng, { op }: KvInput, mix: Mix): Outcome<KvOutput> => {
  const chance = rng.next()
  if (chance < 0.05) return { _tag: "Fail" }
  if (chance < 0.05 + mix.unknown) return { _tag: "Unknown" }
  if (op === "get") {
    return { _tag: "Ok", output: rng.oneOf(mix.append > 0 ? [null, "a", "ab", "ba"] : [null, "a", "b"]) }
  }
  if (op === "cas") return { _tag: "Ok", output: rng.next() < 0.5 }
  return { _tag: "Ok", output: op === "delete" ? rng.oneOf([true, false, null]) : null }
}

/**
 * Clients that wait for each answer, every value written once. Each operation takes effect at a moment
 * between its call and its return; an unknown one does so half of the time.
 */
export const longHistory = (options: {
  readonly seed: number
  readonly count: number
  readonly clients: number
  readonly mix: Mix
}): Array<KvOperation> => {
  const rng = makeRng(options.seed)
  const freeAt = Array.from({ length: options.clients }, () => 0)
  const times = Array.from({ length: options.count }, (_, id) => {
    const client = freeAt.indexOf(Math.min(...freeAt))
    const callNanos = freeAt[client]! + rng.next() * 10
    const effectNanos = callNanos + rng.next() * 50
    const returnNanos = effectNanos + rng.next() * 50
    freeAt[client] = returnNanos
    return { id, client, callNanos, effectNanos, returnNanos }
  })
  let state: string | null = null
  return times
    .sort((a, b) => a.effectNanos - b.effectNanos)
    .map(({ id, client, callNanos, returnNanos }) => {
      const expected = rng.next() < 0.7 ? state : `v${rng.below(id)};`
      const input = inputOf(pickOp(rng, options.mix), `v${id};`, expected)
      const isUnknown = input.op !== "get" && rng.next() < options.mix.unknown
      const before: string | null = state
      if (!isUnknown || rng.next() < 0.5) state = after(before, input)
      const outcome: Outcome<KvOutput> = isUnknown
        ? { _tag: "Unknown" }
        : { _tag: "Ok", output: answer(before, input) }
      return { client, input, callNanos, returnNanos, outcome }
    })
}

const after = (state: string | null, input: KvInput): string | null => {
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

const answer = (state: string | null, input: KvInput): KvOutput => {
  if (input.op === "get") return state
  return input.op === "cas" ? state === input.expected : null
}

/** A short history of unique values in which one read, chosen by the seed, may have got another's answer. */
export const shortHistory = (seed: number, mix: Mix): Array<KvOperation> => {
  const rng = makeRng(seed)
  const operations = longHistory({ seed, count: 7, clients: 2 + rng.below(3), mix })
  const reads = operations.filter(({ input, outcome }) => input.op === "get" && outcome._tag === "Ok")
  if (reads.length === 0 || rng.next() < 0.3) return operations
  const wrong = rng.oneOf(reads)
  const output = rng.oneOf([rng.oneOf(reads).outcome, { _tag: "Ok", output: "v1;" } as const])
  return operations.map((operation) => (operation === wrong ? { ...operation, outcome: output } : operation))
}

/**
 * The same history, but one late read returns the result of an earlier read, although a third read in between
 * returned another value. Values are written once, so the history is not linearizable.
 */
export const withStaleRead = (operations: ReadonlyArray<KvOperation>): Array<KvOperation> => {
  const reads = operations.filter(
    ({ input, outcome }) => input.op === "get" && outcome._tag === "Ok" && outcome.output !== null
  )
  const stale = reads[Math.floor(reads.length * 0.9)]!
  const between = reads.findLast(({ returnNanos }) => returnNanos < stale.callNanos)!
  const source = reads.findLast(
    ({ returnNanos, outcome }) =>
      returnNanos < between.callNanos && outputOf(outcome) !== outputOf(between.outcome)
  )!
  return operations.map((operation) =>
    operation === stale ? { ...operation, outcome: source.outcome } : operation
  )
}

const outputOf = (outcome: Outcome<KvOutput>): KvOutput | undefined =>
  outcome._tag === "Ok" ? outcome.output : undefined

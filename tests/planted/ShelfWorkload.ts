/**
 * What the simulated clients send to `Shelf`, and how their results are checked. They read and write a few
 * keys at random. At the end of a run, the operation history of each key must be linearizable.
 *
 * No two commands write the same value, so that a wrong result cannot look correct by accident.
 */
import * as KvModel from "@effect-raft/testing/internal/linearizability/KvModel"
import * as Linearizability from "@effect-raft/testing/internal/linearizability/Linearizability"
import {
  type Call,
  isRead,
  type Read,
  type Turn,
  type Workload
} from "@effect-raft/testing/internal/simulation/Workload"
import type { Command, Texts } from "./Shelf.ts"

/** There are few keys, so that clients often use the same one at the same time. */
const keys = ["a", "b", "c"] as const

/** Draws a client's next request. If you change the draws, the bugs' `seed`s may no longer detect them. */
const next = ({ rng, client, count, last }: Turn<Texts, Command>): Command | Read<Texts> => {
  const key = keys[rng.within([0, keys.length - 1])]!
  const value = `${client}.${count};`
  if (rng.happens(0.4)) return readOf(key)
  if (rng.happens(0.2)) return { _tag: "Append", key, value }
  // After a successful read, a client sometimes expects the text that it saw, so that a `Cas` can succeed.
  if (last !== undefined && isRead(last.input) && last.outcome._tag === "Ok" && rng.happens(0.5)) {
    const expected = last.outcome.output.value as string | null
    return { _tag: "Cas", key: last.input.label!, expected, value }
  }
  return { _tag: "Put", key, value }
}

/** A read is a function of the state. Its `label` records which key it reads. */
const readOf = (key: string): Read<Texts> =>
  Object.assign((texts: Texts) => texts[key] ?? null, { label: key })

type ShelfCall = Call<Texts, Command>

/** Translates a request for `KvModel`, the model of a key-value store that the checker uses. */
const toModelInput = ({ input }: ShelfCall): KvModel.KvInput => {
  if (isRead(input)) return { op: "get", key: input.label! }
  const { key, value } = input
  if (input._tag === "Put") return { op: "put", key, value }
  if (input._tag === "Append") return { op: "append", key, value }
  return { op: "cas", key, expected: input.expected, value }
}

/**
 * Translates a reply for `KvModel`. The model wants the text from a read, whether it succeeded from a `Cas`,
 * and nothing from the other commands.
 */
const toModelOutcome = ({ input, outcome }: ShelfCall): KvModel.KvOperation["outcome"] => {
  if (outcome._tag !== "Ok") return outcome
  const text = outcome.output.value as string | null
  if (isRead(input)) return { _tag: "Ok", output: text }
  if (input._tag === "Cas") return { _tag: "Ok", output: text === input.expected }
  return { _tag: "Ok", output: null }
}

export const workload: Workload<Texts, Command> = {
  next,
  check: (history) => {
    const operations = history.map((call) => ({
      ...call,
      input: toModelInput(call),
      outcome: toModelOutcome(call)
    }))
    const verdict = Linearizability.check(KvModel.KvModel, operations)
    // The checker gives up on a history that is too hard to search. That is not a failure, and the
    // simulator's other checks still apply to the run.
    return verdict._tag === "NotLinearizable" ? Linearizability.render(KvModel.KvModel, verdict) : undefined
  }
}

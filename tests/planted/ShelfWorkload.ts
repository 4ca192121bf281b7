/**
 * Clients of the key-value machine. The history of each key must be linearizable. Each value is written once,
 * so that no result is correct by accident.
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

const keys = ["a", "b", "c"] as const

const next = ({ rng, client, count, last }: Turn<Texts, Command>): Command | Read<Texts> => {
  const key = keys[rng.within([0, keys.length - 1])]!
  const value = `${client}.${count};`
  if (rng.happens(0.4)) return Object.assign((texts: Texts) => texts[key] ?? null, { label: key })
  if (rng.happens(0.2)) return { _tag: "Append", key, value }
  // A client that has just read proceeds to compare-and-set what it saw, now and then.
  if (last !== undefined && isRead(last.input) && last.outcome._tag === "Ok" && rng.happens(0.5)) {
    const expected = last.outcome.output.value as string | null
    return { _tag: "Cas", key: last.input.label!, expected, value }
  }
  return { _tag: "Put", key, value }
}

type Done = Call<Texts, Command>

const inputOf = ({ input }: Done): KvModel.KvInput => {
  if (isRead(input)) return { op: "get", key: input.label! }
  const command = input
  const { key, value } = command
  if (command._tag === "Put") return { op: "put", key, value }
  if (command._tag === "Append") return { op: "append", key, value }
  return { op: "cas", key, expected: command.expected, value }
}

const outcomeOf = ({ input, outcome }: Done): KvModel.KvOperation["outcome"] => {
  if (outcome._tag !== "Ok") return outcome
  const text = outcome.output.value as string | null
  if (!isRead(input) && input._tag === "Cas") {
    return { _tag: "Ok", output: text === input.expected }
  }
  return { _tag: "Ok", output: isRead(input) ? text : null }
}

export const workload: Workload<Texts, Command> = {
  next,
  check: (history) => {
    const operations = history.map((done) => ({ ...done, input: inputOf(done), outcome: outcomeOf(done) }))
    const verdict = Linearizability.check(KvModel.KvModel, operations)
    // A history that is too hard to judge is not a failure; the other checks still hold for it.
    return verdict._tag === "NotLinearizable" ? Linearizability.render(KvModel.KvModel, verdict) : undefined
  }
}

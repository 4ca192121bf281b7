/**
 * Compares the results that the clients received with the commands that were applied.
 *
 * An acknowledged command is in the log at the index that its client received, and no two clients received
 * the same index (no lost write). Every other applied command has an unknown outcome, and was applied at most
 * as often as it was proposed (exactly once). A failed command was not applied. The commands of one client
 * are in the order in which they were acknowledged. The timestamps of entries never decrease.
 */
import * as Bytes from "effect/Bytes"
import type { LogEntry } from "@effect-raft/core/LogEntry"
import { EvaluatedCommand, parseEntry, LogIndex, type Tagged } from "@effect-raft/core/unstable"
import type { Outcome } from "../linearizability/History.ts"
import { type Answer, type Call, isRead } from "./Workload.ts"

/** One command with the outcome that its client received. */
export interface Attempt {
  readonly client: number
  /** The encoded command. */
  readonly payload: Uint8Array
  readonly outcome:
    | { readonly _tag: "Acknowledged"; readonly index: LogIndex.LogIndex }
    | { readonly _tag: "None" }
    | { readonly _tag: "Unknown" }
}

/** Yields the commands of a history one by one. */
export const attemptsOf = function* <State, Command>(
  history: ReadonlyArray<Call<State, Command>>,
  encode: (command: Command) => Uint8Array
): Generator<Attempt> {
  for (const { client, input, outcome } of history) {
    if (isRead(input)) continue
    yield { client, payload: encode(input), outcome: fateOf(outcome) }
  }
}

const fateOf = (outcome: Outcome<Answer>): Attempt["outcome"] => {
  switch (outcome._tag) {
    case "Ok":
      return { _tag: "Acknowledged", index: outcome.output.index as LogIndex.LogIndex }
    case "Fail":
      return { _tag: "None" }
    case "Unknown":
      return outcome
  }
}

/** The entry that any node applied at an index. */
export type AppliedAt = (index: LogIndex.LogIndex) => LogEntry | undefined

/**
 * The log has only the name of an evaluated command, so that stands for it in the attempts and in the
 * entries.
 */
export const encodeName = ({ _tag }: Tagged): Uint8Array => new TextEncoder().encode(_tag)

export const withNames =
  (applied: AppliedAt): AppliedAt =>
  (index) => {
    const entry = applied(index)
    return entry?.kind === "Command"
      ? { ...entry, payload: encodeName(EvaluatedCommand.decode(parseEntry(entry)!)!) }
      : entry
  }

/**
 * Describes the first error, or returns `undefined`. With `hasOtherClients`, the log also has commands that
 * are not in `attempts`.
 */
export const check = (
  attempts: Iterable<Attempt>,
  applied: AppliedAt,
  hasOtherClients = false
): string | undefined => {
  const claims = new Claims()
  const uncertain = new Counts()
  for (const { client, payload, outcome } of attempts) {
    if (outcome._tag === "Unknown") {
      uncertain.of(payload).possible += 1
    } else if (outcome._tag === "Acknowledged") {
      const wrong = lostWrite(client, payload, outcome.index, applied) ?? claims.claim(client, outcome.index)
      if (wrong !== undefined) return wrong
    }
  }
  return (hasOtherClients ? undefined : phantom(claims, uncertain, applied)) ?? timeGoneBack(applied)
}

const lostWrite = (
  client: number,
  payload: Uint8Array,
  index: LogIndex.LogIndex,
  applied: AppliedAt
): string | undefined => {
  const entry = applied(index)
  return entry === undefined || !Bytes.Equivalence(entry.payload, payload)
    ? `a command of client ${client} was acknowledged at index ${index}, but is not there`
    : undefined
}

/** The indexes that the clients received. */
class Claims {
  private readonly clients: Array<number | undefined> = []
  private readonly lastIndex = new Map<number, LogIndex.LogIndex>()

  /** Records that a client received `index` for its command. */
  claim(client: number, index: LogIndex.LogIndex): string | undefined {
    const other = this.clients[index]
    if (other !== undefined) return `clients ${other} and ${client} both received index ${index}`
    const last = this.lastIndex.get(client)
    if (last !== undefined && index <= last)
      return `client ${client} received index ${index} after index ${last}`
    this.clients[index] = client
    this.lastIndex.set(client, index)
    return undefined
  }

  has(index: LogIndex.LogIndex): boolean {
    return this.clients[index] !== undefined
  }
}

/** How often a command with an unknown outcome was proposed, and how often it was applied. */
interface Count {
  readonly payload: Uint8Array
  possible: number
  applied: number
  /** The count of another command with the same hash. */
  readonly other: Count | undefined
}

/** Counts by the encoded command. */
class Counts {
  private readonly byHash = new Map<number, Count>()

  of(payload: Uint8Array): Count {
    const hash = hashOf(payload)
    const first = this.byHash.get(hash)
    let count = first
    while (count !== undefined && !Bytes.Equivalence(count.payload, payload)) count = count.other
    if (count !== undefined) return count
    const made: Count = { payload, possible: 0, applied: 0, other: first }
    this.byHash.set(hash, made)
    return made
  }

  *[Symbol.iterator](): Generator<Count> {
    for (const first of this.byHash.values()) {
      for (let count: Count | undefined = first; count !== undefined; count = count.other) yield count
    }
  }
}

/** FNV-1a. */
const hashOf = (bytes: Uint8Array): number => {
  let hash = 0x811c9dc5
  for (let at = 0; at < bytes.byteLength; at++) hash = Math.imul(hash ^ bytes[at]!, 0x01000193)
  return hash
}

/** Every applied command was acknowledged at its index or has an unknown outcome. */
const phantom = (claims: Claims, uncertain: Counts, applied: AppliedAt): string | undefined => {
  for (const { index, kind, payload } of entriesOf(applied)) {
    if (kind === "Command" && !claims.has(index)) uncertain.of(payload).applied += 1
  }
  for (const { applied, payload, possible } of uncertain) {
    if (applied > possible) {
      return (
        `the command ${textOf(payload)} was applied ${applied} times without an acknowledgement, ` +
        `but only ${possible} calls had an unknown outcome`
      )
    }
  }
  return undefined
}

/** All applied entries. The indexes have no gaps. */
const entriesOf = function* (applied: AppliedAt): Generator<LogEntry> {
  for (let index = LogIndex.plus(LogIndex.zero, 1); ; index = LogIndex.plus(index, 1)) {
    const entry = applied(index)
    if (entry === undefined) return
    yield entry
  }
}

const timeGoneBack = (applied: AppliedAt): string | undefined => {
  let lastMillis = 0
  for (const { index, timestampMillis } of entriesOf(applied)) {
    if (timestampMillis < lastMillis) {
      return `the entry at index ${index} has the timestamp ${timestampMillis} ms, but the previous entry has ${lastMillis} ms`
    }
    lastMillis = timestampMillis
  }
  return undefined
}

/** Bytes as text, one character for each. */
const textOf = (bytes: Uint8Array): string => String.fromCharCode(...bytes)

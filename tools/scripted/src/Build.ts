/**
 * Short constructors for logs, snapshots, memberships and settings.
 *
 * A log is written as the list of its entries' terms, as in the figures of the paper: `[1, 1, 2]` has three
 * entries. The content of an entry is derived from its index and term, so equal entries are equal in all
 * logs.
 */
import * as LogEntry from "@effect-raft/core/internal/raft/model/LogEntry"
import { toPayload } from "@effect-raft/core/internal/raft/model/Membership"
import { ResolvedConfig } from "@effect-raft/core/internal/raft/model/ResolvedConfig"
import type { SnapshotMeta } from "@effect-raft/core/internal/raft/model/Snapshot"
import type { LogIndex, Term } from "@effect-raft/core/LogEntry"
import type { Member, Membership, Voter } from "@effect-raft/core/Membership"
import { type NodeId, StoreId } from "@effect-raft/core/Identity"

/** A place in a log. */
export interface Place {
  readonly index: number
  readonly term: number
}

/** The place before the first entry. */
export const start: Place = { index: 0, term: 0 }

/** Where a log begins. */
export const logBase = ({ index, term }: Place): LogEntry.EntryId => ({
  index: index as LogIndex,
  term: term as Term
})

export const id = (name: string): NodeId => name

/** The store of a node. One that has lost its data has a later `generation`. */
export const storeOf = (name: string, generation = 0): StoreId =>
  StoreId.make(
    Array.from(`${name}:${generation}`, (letter) => letter.charCodeAt(0).toString(16))
      .join("")
      .padEnd(32, "0")
  )

const member = (name: string): Member => ({ id: name, address: `memory:${name}` })

export const voter = (name: string): Voter => ({ ...member(name), storeId: storeOf(name) })

/** `n1` to `n<count>`, the first `voters` of which vote. */
export const membership = (options: { readonly voters: number; readonly learners?: number }): Membership => {
  const names = Array.from({ length: options.voters + (options.learners ?? 0) }, (_, at) => `n${at + 1}`)
  return {
    _tag: "Simple",
    voters: names.slice(0, options.voters).map(voter),
    learners: names.slice(options.voters).map(member)
  }
}

/** Times that are easy to count with: an election after 100 to 200 ms, a heartbeat every 20 ms. */
export const config = (settings: Partial<ResolvedConfig> = {}): ResolvedConfig =>
  new ResolvedConfig({ electionTimeoutMillis: 100, heartbeatIntervalMillis: 20, ...settings })

const encodeText = new TextEncoder()
const decodeText = new TextDecoder()

/** A command with this text. */
export const command = (text: string): LogEntry.NewEntry => ({
  kind: "Command",
  payload: encodeText.encode(text)
})

export const textOf = (payload: Uint8Array): string => decodeText.decode(payload)

/** Entries of these terms from `firstIndex` on. Consecutive entries of one term share a block. */
export const blocks = (terms: ReadonlyArray<number>, firstIndex = 1): Array<LogEntry.EntryBlock> => {
  const made: Array<LogEntry.EntryBlock> = []
  for (let from = 0, to = 0; from < terms.length; from = to) {
    while (to < terms.length && terms[to] === terms[from]) to++
    const entries = terms
      .slice(from, to)
      .map((term, offset) => command(`${firstIndex + from + offset}@${term}`))
    made.push(
      LogEntry.encodeBlock(entries, {
        firstIndex: (firstIndex + from) as LogIndex,
        term: terms[from] as Term,
        timestampMillis: 0
      })
    )
  }
  return made
}

/** A snapshot that ends at an entry; `by` is the node that took it. */
export const snapshot = (
  { index, term }: Place,
  options: {
    readonly membership?: Membership
    readonly by?: string
    readonly timestampMillis?: number
  } = {}
): SnapshotMeta => ({
  id: `${options.by ?? "n1"}-${index}`,
  lastIndex: index as LogIndex,
  lastTerm: term as Term,
  lastTimestampMillis: options.timestampMillis ?? 0,
  termStartMillis: 0,
  membership: options.membership ?? membership({ voters: 3 })
})

/** A block of one entry with a configuration. */
export const configuration = (place: Place, content: Membership): LogEntry.EntryBlock =>
  LogEntry.encodeBlock([{ kind: "Configuration", payload: toPayload(content) }], {
    firstIndex: place.index as LogIndex,
    term: place.term as Term,
    timestampMillis: 0
  })

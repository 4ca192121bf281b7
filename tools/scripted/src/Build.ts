/**
 * Short constructors for logs, snapshots, memberships and settings. The scripted cluster (`Script.ts`) and
 * the tests of several packages use them, so that a test can write plain numbers instead of branded types.
 *
 * A log is written as the list of its entries' terms, as in the figures of the Raft paper: `[1, 1, 2]` has
 * three entries. An entry's command is derived from its index and term, so two logs that have the same term
 * at an index also have the same command there.
 */
import * as LogEntry from "@effect-raft/core/internal/raft/model/LogEntry"
import { toPayload } from "@effect-raft/core/internal/raft/model/Membership"
import { ResolvedConfig } from "@effect-raft/core/internal/raft/model/ResolvedConfig"
import type { SnapshotMeta } from "@effect-raft/core/internal/raft/model/Snapshot"
import type { LogIndex, Term } from "@effect-raft/core/LogEntry"
import type { Member, Membership, Voter } from "@effect-raft/core/Membership"
import { type NodeId, StoreId } from "@effect-raft/core/Identity"

/** The index and term of a log entry, as plain numbers. */
export interface IndexAndTerm {
  readonly index: number
  readonly term: number
}

/** The index and term that precede the first entry of a log. */
export const beforeFirstEntry: IndexAndTerm = { index: 0, term: 0 }

/** The base of a log, which is the entry just before the first one that the log still holds. */
export const logBase = ({ index, term }: IndexAndTerm): LogEntry.EntryId => ({
  index: index as LogIndex,
  term: term as Term
})

/** The id of the node with this name. */
export const id = (name: string): NodeId => name

/**
 * The id of a node's store, which identifies its data directory. Pass a higher `generation` for a node that
 * has lost its data and come back with a new store. A store id has 32 hexadecimal digits; this one spells out
 * the arguments, so that it is the same in each run.
 */
export const storeIdOf = (name: string, generation = 0): StoreId =>
  StoreId.make(
    Array.from(`${name}:${generation}`, (letter) => letter.charCodeAt(0).toString(16))
      .join("")
      .padEnd(32, "0")
  )

const member = (name: string): Member => ({ id: name, address: `memory:${name}` })

/** A voter with the first store of its node. */
export const voter = (name: string): Voter => ({ ...member(name), storeId: storeIdOf(name) })

/** A membership of the nodes `n1`, `n2` and so on, with the voters first and the learners after them. */
export const membership = (options: { readonly voters: number; readonly learners?: number }): Membership => {
  const names = Array.from(
    { length: options.voters + (options.learners ?? 0) },
    (_, index) => `n${index + 1}`
  )
  return {
    _tag: "Simple",
    voters: names.slice(0, options.voters).map(voter),
    learners: names.slice(options.voters).map(member)
  }
}

/**
 * The default settings, but with times that are easy to calculate with: an election begins after 100 to 200
 * ms, and a leader sends a heartbeat every 20 ms.
 */
export const config = (settings: Partial<ResolvedConfig> = {}): ResolvedConfig =>
  new ResolvedConfig({ electionTimeoutMillis: 100, heartbeatIntervalMillis: 20, ...settings })

const encoder = new TextEncoder()
const decoder = new TextDecoder()

/** A command whose payload is this text. */
export const command = (text: string): LogEntry.NewEntry => ({
  kind: "Command",
  payload: encoder.encode(text)
})

/** The text in the payload of a `command`. */
export const textOf = (payload: Uint8Array): string => decoder.decode(payload)

/**
 * Encodes entries with these terms, starting at `firstIndex`. A block is the encoded form of consecutive
 * entries of one term, so `[1, 1, 2]` makes two blocks. Each entry is a command such as "3@2", for index 3
 * and term 2.
 */
export const blocks = (terms: ReadonlyArray<number>, firstIndex = 1): Array<LogEntry.EntryBlock> => {
  const runs: Array<{ firstIndex: number; term: number; entries: Array<LogEntry.NewEntry> }> = []
  for (const [offset, term] of terms.entries()) {
    const index = firstIndex + offset
    const entry = command(`${index}@${term}`)
    const lastRun = runs.at(-1)
    if (lastRun?.term === term) lastRun.entries.push(entry)
    else runs.push({ firstIndex: index, term, entries: [entry] })
  }
  return runs.map((run) =>
    LogEntry.encodeBlock(run.entries, {
      firstIndex: run.firstIndex as LogIndex,
      term: run.term as Term,
      timestampMillis: 0
    })
  )
}

/**
 * The metadata of a snapshot that ends at the given entry. `by` is the node that took it, and only affects
 * its id. By default, `n1` took it in a cluster of three voters.
 */
export const snapshot = (
  { index, term }: IndexAndTerm,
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

/** A block with a single configuration entry, which sets the membership to `content`. */
export const configuration = (place: IndexAndTerm, content: Membership): LogEntry.EntryBlock =>
  LogEntry.encodeBlock([{ kind: "Configuration", payload: toPayload(content) }], {
    firstIndex: place.index as LogIndex,
    term: place.term as Term,
    timestampMillis: 0
  })

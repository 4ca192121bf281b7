/**
 * Random valid messages, for property tests of transports and codecs.
 *
 * The schema of an append does not express that its blocks are consecutive.
 */
import * as Arbitrary from "effect/Arbitrary"
import * as Schema from "effect/Schema"
import * as Base64 from "effect/encoding/Base64"
import { LogEntry, LogIndex, RaftMessage } from "@effect-raft/core/unstable"
import { Term } from "@effect-raft/core/LogEntry"

const Plain = Schema.Union([
  RaftMessage.PreVote,
  RaftMessage.PreVoteReply,
  RaftMessage.RequestVote,
  RaftMessage.RequestVoteReply,
  RaftMessage.CommitNotice,
  RaftMessage.AppendEntriesAccepted,
  RaftMessage.AppendEntriesRejected,
  RaftMessage.StaleTerm,
  RaftMessage.TimeoutNow,
  RaftMessage.ReadIndex,
  RaftMessage.ReadIndexReply,
  RaftMessage.InstallSnapshot,
  RaftMessage.InstallSnapshotReply,
  RaftMessage.ForwardProposal,
  RaftMessage.ForwardAbandoned,
  RaftMessage.ForwardQueued,
  RaftMessage.ForwardReply,
  RaftMessage.Note,
  RaftMessage.ApplicationMessage
])

const NewEntries = Schema.NonEmptyArray(
  Schema.Struct({
    kind: LogEntry.EntryKind,
    payload: Schema.Uint8Array
  })
)

const Append = Schema.Struct({
  head: RaftMessage.AppendEntries.mapFields(({ blocks: _, ...head }) => head),
  blocks: Schema.Array(
    Schema.Struct({ entries: NewEntries, timestampMillis: Schema.Natural, termsLater: Schema.Natural })
  )
})

const toAppend = ({ blocks, head }: typeof Append.Type): RaftMessage.AppendEntries => {
  let firstIndex = LogIndex.plus(head.prevLogIndex, 1)
  let term = 1
  const encoded = blocks.map(({ entries, termsLater, timestampMillis }) => {
    term += termsLater % 3
    const block = LogEntry.encodeBlock(entries, { firstIndex, term: Term.make(term), timestampMillis })
    firstIndex = LogIndex.plus(firstIndex, entries.length)
    return block
  })
  return { ...head, blocks: encoded }
}

/** UTF-8 cannot encode half a surrogate pair, which JSON writes as an escape. No real address has one. */
const hasWellFormedTexts = (message: RaftMessage.RaftMessage): boolean =>
  !/\\ud[89a-f]/.test(fingerprint(message))

/** Messages of every kind. */
export const raftMessage: Arbitrary.Arbitrary<RaftMessage.RaftMessage> = Arbitrary.flatMap(
  Arbitrary.schema(Schema.Literals(["Plain", "Append"])),
  (kind): Arbitrary.Arbitrary<RaftMessage.RaftMessage> =>
    kind === "Plain"
      ? Arbitrary.filter(Arbitrary.schema(Plain), hasWellFormedTexts)
      : Arbitrary.map(Arbitrary.schema(Append), toAppend)
)

/** Returns the same text for two messages exactly if they are equal. */
export const fingerprint = (message: RaftMessage.RaftMessage): string =>
  JSON.stringify(message, (_key, value: unknown) => {
    if (value instanceof Uint8Array) return Base64.encode(value)
    if (typeof value !== "object" || value === null || Array.isArray(value)) return value
    return Object.fromEntries(Object.entries(value).sort(([one], [other]) => (one < other ? -1 : 1)))
  })

/**
 * Generates random valid Raft messages, for property tests of transports and codecs.
 *
 * Most kinds of messages are generated straight from their Schemas. `AppendEntries` is the exception: its
 * blocks of entries must be consecutive, which its Schema does not express. So it is built from a random
 * _recipe_.
 */
import * as Arbitrary from "effect/Arbitrary"
import * as Schema from "effect/Schema"
import * as Base64 from "effect/encoding/Base64"
import { LogEntry, LogIndex, RaftMessage } from "@effect-raft/core/unstable"
import { Term } from "@effect-raft/core/LogEntry"

/** Every kind of message except `AppendEntries`. */
const PlainMessage = Schema.Union([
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

/**
 * The recipe for an `AppendEntries`. `head` has all fields except the blocks. A block has no index or term
 * yet, and `termsLater` decides by how much its term exceeds that of the previous block.
 */
const AppendRecipe = Schema.Struct({
  head: RaftMessage.AppendEntries.mapFields(({ blocks: _, ...head }) => head),
  blocks: Schema.Array(
    Schema.Struct({ entries: NewEntries, timestampMillis: Schema.Natural, termsLater: Schema.Natural })
  )
})

/** Encodes the blocks so that they follow `prevLogIndex` without a gap, and their terms never decrease. */
const toAppendEntries = ({ blocks, head }: typeof AppendRecipe.Type): RaftMessage.AppendEntries => {
  let firstIndex = LogIndex.plus(head.prevLogIndex, 1)
  let term = 1
  const encoded = blocks.map(({ entries, termsLater, timestampMillis }) => {
    // `termsLater` can be huge. Small steps keep the term valid, and let some blocks share a term.
    term += termsLater % 3
    const block = LogEntry.encodeBlock(entries, { firstIndex, term: Term.make(term), timestampMillis })
    firstIndex = LogIndex.plus(firstIndex, entries.length)
    return block
  })
  return { ...head, blocks: encoded }
}

/**
 * Whether no string in the message has half of a surrogate pair. UTF-8 cannot encode that, so such a message
 * would not survive a codec, and no real address has one. `JSON.stringify` writes a lone surrogate as an
 * escape from `\ud800` to `\udfff`, which is what the pattern looks for.
 */
const hasWellFormedTexts = (message: RaftMessage.RaftMessage): boolean =>
  !/\\ud[89a-f]/.test(fingerprint(message))

/** Messages of every kind. */
export const raftMessage: Arbitrary.Arbitrary<RaftMessage.RaftMessage> = Arbitrary.flatMap(
  Arbitrary.schema(Schema.Literals(["Plain", "Append"])),
  (kind): Arbitrary.Arbitrary<RaftMessage.RaftMessage> =>
    kind === "Plain"
      ? Arbitrary.filter(Arbitrary.schema(PlainMessage), hasWellFormedTexts)
      : Arbitrary.map(Arbitrary.schema(AppendRecipe), toAppendEntries)
)

/**
 * Returns a text that is the same for two messages exactly if they are equal. It is JSON with sorted keys,
 * and with bytes in Base64.
 */
export const fingerprint = (message: RaftMessage.RaftMessage): string =>
  JSON.stringify(message, (_key, value: unknown) => {
    if (value instanceof Uint8Array) return Base64.encode(value)
    if (typeof value !== "object" || value === null || Array.isArray(value)) return value
    return Object.fromEntries(Object.entries(value).sort(([one], [other]) => (one < other ? -1 : 1)))
  })

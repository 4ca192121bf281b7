/**
 * The streams of a state machine for remote clients: what a client requests, the encoding of the items, and how a node
 * produces them. A client whose connection is lost sends its request again, to any node.
 */
import * as Bytes from "effect/Bytes"
import * as Schema from "effect/Schema"
import { LogIndex } from "../model/LogIndex.ts"
import type { Subscription } from "../model/Machine.ts"
import * as BinaryCodec from "../../BinaryCodec.ts"
import { Term } from "../model/Term.ts"
import type { History, Update, Position } from "./History.ts"

/** The changes of the state, after the client's position. `version` is the highest one that the client supports. */
const ChangesRequest = Schema.TaggedStruct("Changes", {
  after: Schema.Int,
  hasState: Schema.Boolean,
  version: Schema.Natural
})

/** The answers to a query. `after` is the index of the state that the last answer is from; -1 for none. */
const AnswersRequest = Schema.TaggedStruct("Answers", { after: Schema.Int, query: Schema.Uint8Array })

/** A stream that the machine defines itself. */
const StreamRequest = Schema.TaggedStruct("Stream", { payload: Schema.Uint8Array })

export const request = BinaryCodec.fromSchema(Schema.Union([ChangesRequest, AnswersRequest, StreamRequest]))

// --- the changes of the state -------------------------------------------------------------------------

const update = BinaryCodec.fromSchema(
  Schema.Struct({
    from: Schema.optionalKey(
      Schema.Struct({ index: Schema.Natural, version: Schema.Natural, state: Schema.Uint8Array })
    ),
    commands: Schema.Array(
      Schema.Struct({
        meta: Schema.Struct({
          index: LogIndex,
          term: Term,
          timestampMillis: Schema.Finite,
          termStartMillis: Schema.Finite,
          uptimeMillis: Schema.Finite,
          machineVersion: Schema.Natural
        }),
        bytes: Schema.Uint8Array
      })
    )
  })
)

/** The codec of the state in a version. */
type CodecAt = (version: number) => BinaryCodec.BinaryCodec<unknown>

export const decodeUpdate = (bytes: Uint8Array, codecAt: CodecAt): Update<unknown> => {
  const { commands, from } = update.decode(bytes)
  return from === undefined
    ? { commands }
    : { commands, from: { ...from, state: codecAt(from.version).decode(from.state) } }
}

/** Serves `changes` of the state to a remote client. */
export const openChanges = (
  history: History<unknown>,
  codecAt: CodecAt,
  { version, ...start }: typeof ChangesRequest.Type
): Subscription["next"] => {
  let position: Position = start
  return () => {
    if (history.version > version)
      throw new Error(
        `the group runs version ${history.version} of the state machine, but this client supports only versions up to ${version}; upgrade it`
      )
    const found = history.since(position)
    if (found.from === undefined && found.commands.length === 0) return undefined
    position = { after: history.index, hasState: true }
    return encodeOnce(found, codecAt)
  }
}

/** Most subscribers get the same update. */
const encodings = new WeakMap<Update<unknown>, Uint8Array>()

const encodeOnce = (found: Update<unknown>, codecAt: CodecAt): Uint8Array => {
  let bytes = encodings.get(found)
  if (bytes === undefined) encodings.set(found, (bytes = encode(found, codecAt)))
  return bytes
}

const encode = ({ commands, from }: Update<unknown>, codecAt: CodecAt): Uint8Array =>
  update.encode(
    from === undefined
      ? { commands }
      : { commands, from: { ...from, state: codecAt(from.version).encode(from.state) } }
  )

// --- the answers to a query ---------------------------------------------------------------------------

/** An answer, and the index of the state that it is from. */
const answerItem = BinaryCodec.fromSchema(Schema.Struct({ index: Schema.Natural, answer: Schema.Uint8Array }))

export const decodeAnswer = answerItem.decode

/** Serves each new answer to a remote client, whose last one is from the state at `after`. */
export const openAnswers = (
  history: { readonly index: number; readonly version: number },
  answerNow: () => Uint8Array,
  after: number
): Subscription["next"] => {
  let last: Uint8Array | undefined
  let seen = after - 1
  let seenVersion = history.version
  return () => {
    const { index, version } = history
    // A node that is behind the one before has no answer until it has the same state. An upgrade changes the state without
    // a command.
    if (index < seen || (index === seen && version === seenVersion)) return undefined
    seen = index
    seenVersion = version
    const answer = answerNow()
    if (last !== undefined && Bytes.Equivalence(last, answer)) return undefined
    last = answer
    return answerItem.encode({ index, answer })
  }
}

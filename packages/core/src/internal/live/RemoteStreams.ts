/**
 * The streams of a state machine for remote clients: what a client requests, and the answers to a query; the state is in
 * `RemoteState`. A client whose connection is lost sends its request again, to any node.
 */
import { memoize } from "effect/Function"
import * as Schema from "effect/Schema"
import type { AppliedState } from "../model/AppliedState.ts"
import type { Subscription, Tagged } from "../model/Handler.ts"
import * as BinaryCodec from "../../BinaryCodec.ts"
import * as Varints from "../machine/Varints.ts"
import type { LiveAnswer } from "./LiveQueries.ts"
import type { Machine } from "../machine/Machine.ts"

/** One state, which includes the entry at `index`. */
const StateRequest = Schema.TaggedStruct("State", { index: Schema.Natural })

/** The answers to a query. `after` is the index of the state that the last answer is from; -1 for none. */
const AnswersRequest = Schema.TaggedStruct("Answers", { after: Schema.Int, query: Schema.Uint8Array })

/** A stream that the machine defines itself. */
const StreamRequest = Schema.TaggedStruct("Stream", { payload: Schema.Uint8Array })

const requestCodec = BinaryCodec.fromSchema(Schema.Union([StateRequest, AnswersRequest, StreamRequest]))

export const request: typeof requestCodec = {
  encode: requestCodec.encode,
  decode: (bytes) => Varints.decodeBounded(requestCodec.decode, bytes)
}

/** The request that subscribes to a stream of a machine's definition. */
export const encodeStreamRequest = (machine: Machine, stream: Tagged): Uint8Array =>
  request.encode({ _tag: "Stream", payload: machine.stream.encode(stream) })

// --- the answers to a query ---------------------------------------------------------------------------

/** An answer, and the index of the state that it is from. */
const answerItem = BinaryCodec.fromSchema(Schema.Struct({ index: Schema.Natural, answer: Schema.Uint8Array }))

export const decodeAnswer = answerItem.decode

/** Memoized, so that an answer is encoded once for all its subscribers. */
const encodeAnswer = memoize(({ bytes, index }: LiveAnswer) => answerItem.encode({ index, answer: bytes }))

/** Serves each new answer to a remote client, whose last one is from the state at `after`. */
export const openAnswers = (
  applied: AppliedState,
  answers: Subscription<LiveAnswer>,
  after: number,
  onReady: () => void
): Subscription => {
  const stopWaiting = applied.onReached(after, onReady)
  return {
    next: () => {
      // A node that is behind the client's previous node has no answer until it has applied the same entries.
      const answer = applied.appliedIndex < after ? undefined : answers.next()
      return answer && encodeAnswer(answer)
    },
    close: () => {
      stopWaiting()
      answers.close()
    }
  }
}

/**
 * The requests of remote clients for the streams of a state machine. A client whose connection is lost sends
 * its request again, to any node.
 */
import * as Schema from "effect/Schema"
import { withoutStack } from "../../util/ErrorText.ts"
import type { Tagged } from "../model/Handler.ts"
import * as BinaryCodec from "../../../BinaryCodec.ts"
import * as Varints from "../definition/Varints.ts"
import type { Machine } from "../definition/Machine.ts"

/** One state, which includes the entry at `index`. */
const StateRequest = Schema.TaggedStruct("State", { index: Schema.Natural })

/** The answers to a query. */
const AnswersRequest = Schema.TaggedStruct("Answers", { query: Schema.Uint8Array })

/** A stream that the machine defines itself. */
const StreamRequest = Schema.TaggedStruct("Stream", { payload: Schema.Uint8Array })

/**
 * The transitions of a query set, none of which is older than the entry at `after`. Updates of the stream add
 * the queries.
 */
const QuerySetRequest = Schema.TaggedStruct("QuerySet", { after: Schema.Natural })

const requestCodec = BinaryCodec.fromSchema(
  Schema.Union([StateRequest, AnswersRequest, StreamRequest, QuerySetRequest])
)

export const request: typeof requestCodec = {
  encode: requestCodec.encode,
  decode: (bytes) => {
    try {
      return Varints.decodeBounded(requestCodec.decode, bytes)
    } catch (cause) {
      throw withoutStack(cause)
    }
  }
}

/** The request that subscribes to a stream of a machine's definition. */
export const encodeStreamRequest = (machine: Machine, stream: Tagged): Uint8Array =>
  request.encode({ _tag: "Stream", payload: machine.stream.encode(stream) })

/**
 * The format of the request with which a remote client subscribes to a state machine. `Subscriptions.ts`
 * serves it on the node.
 *
 * A client that has lost its connection sends a new request to any node. So each request must carry whatever
 * that node needs in order to continue.
 */
import * as Schema from "effect/Schema"
import { withoutStack } from "../../util/ErrorText.ts"
import type { Tagged } from "../model/Handler.ts"
import * as BinaryCodec from "../../../BinaryCodec.ts"
import * as Varints from "../definition/Varints.ts"
import type { Machine } from "../definition/Machine.ts"

/** Asks for the whole state, once. It must include the log entry at `index` (see `RemoteState.ts`). */
const StateRequest = Schema.TaggedStruct("State", { index: Schema.Natural })

/** Asks for the current answer to an encoded query, and then for each new one (see `Answers.ts`). */
const AnswersRequest = Schema.TaggedStruct("Answers", { query: Schema.Uint8Array })

/**
 * Asks for one of the `streams` in the state machine's definition, such as a watch of the key-value store.
 */
const StreamRequest = Schema.TaggedStruct("Stream", { payload: Schema.Uint8Array })

/**
 * Opens an empty query set, to which the client then adds queries with updates (see `RemoteQuerySet.ts`).
 * `after` is the log index of the latest state that the client has seen, and it is not sent an older one.
 */
const QuerySetRequest = Schema.TaggedStruct("QuerySet", { after: Schema.Natural })

const requestCodec = BinaryCodec.fromSchema(
  Schema.Union([StateRequest, AnswersRequest, StreamRequest, QuerySetRequest])
)

/**
 * The codec of the requests. The bytes come from a client, so `decode` refuses overlong numbers (see
 * `Varints.ts`). Its errors have no stack trace, because they are the client's fault, and the trace would
 * show only the decoder.
 */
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

/** Encodes the request for one of the `streams` in a state machine's definition. */
export const encodeStreamRequest = (machine: Machine, stream: Tagged): Uint8Array =>
  request.encode({ _tag: "Stream", payload: machine.stream.encode(stream) })

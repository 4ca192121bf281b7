/** The stream `changes` of a query: the answer, and then each new one. `LiveQueries` computes them in the node. */
import * as Array from "effect/Array"
import * as Bytes from "effect/Bytes"
import * as Stream from "effect/Stream"
import type { RaftError } from "../../RaftError.ts"
import type { Channel } from "../calls/Channel.ts"
import * as RemoteStreams from "./RemoteStreams.ts"

/** Follows the encoded answer to an encoded query. */
export const follow = (channel: Channel, query: Uint8Array): Stream.Stream<Uint8Array, RaftError> =>
  channel.local === undefined ? followRemote(channel, query) : channel.local().follow(query)

/** A client continues at another node when this one stops. That node's first answer is linearizable, so never an older one. */
const followRemote = (channel: Channel, query: Uint8Array) =>
  channel
    .subscribe({
      request: () => RemoteStreams.request.encode({ _tag: "Answers", query }),
      isQuery: true
    })
    .pipe(
      // A slow consumer skips to the latest answer that has arrived.
      Stream.mapArray((items) => Array.of(Array.lastNonEmpty(items))),
      // After a lost connection, the next node sends its current answer even if the client has it already.
      Stream.changesWith(Bytes.Equivalence)
    )

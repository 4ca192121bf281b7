/**
 * A subscription of the process that runs the node. It is served like those of remote clients, in the same turns.
 */
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Queue from "effect/Queue"
import * as Stream from "effect/Stream"
import { creditOf } from "../ports/RaftClientTransport.ts"
import { fromReason, type RaftError } from "../../RaftError.ts"
import type { ClientStreams, ConnectionStreams } from "./ClientStreams.ts"

/** How much is taken from the state machine before the consumer asks for it. */
const windowBytes = 64 * 1024

/** Each has a connection of its own, so the number of streams is not limited. */
const id = 1

export const subscribe = (
  streams: ClientStreams,
  request: Uint8Array
): Stream.Stream<Uint8Array, RaftError> =>
  Stream.suspend(() => {
    let connection: ConnectionStreams
    return Stream.callback<Uint8Array, RaftError>((queue) =>
      Effect.acquireRelease(
        Effect.sync(() => {
          connection = streams.accept({
            answer: (answer) => {
              if (answer._tag === "Item") Queue.offerUnsafe(queue, answer.bytes)
              else if (answer._tag === "End")
                Queue.failCauseUnsafe(queue, Cause.fail(fromReason(answer.reason)))
            }
          })
          connection.take({ _tag: "Subscribe", id, creditBytes: windowBytes, request })
        }),
        () => Effect.sync(() => connection.closeAll())
      )
    ).pipe(
      Stream.mapArray((items) => {
        const creditBytes = items.reduce((total, item) => total + creditOf(item), 0)
        connection.take({ _tag: "Credit", id, creditBytes })
        return items
      })
    )
  })

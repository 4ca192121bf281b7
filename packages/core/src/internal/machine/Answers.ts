/**
 * The stream `changes` of a query: the answer, and then each new one. A node computes the answer again after each change of
 * the state, and sends it only if it differs.
 */
import * as Bytes from "effect/Bytes"
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import * as Stream from "effect/Stream"
import { fromReason, InvalidQuery, messageOf, type RaftError } from "../../RaftError.ts"
import type { Subscribe } from "../client/Subscriptions.ts"
import type { Exit } from "./Codecs.ts"
import type { History } from "./History.ts"
import type { Implementation, Tagged } from "./Implementation.ts"
import * as RemoteStreams from "./RemoteStreams.ts"

/** Follows the answer at a node in this process. */
export const fromNode = (
  implementation: Implementation,
  query: Tagged,
  read: <A>(f: (history: History<unknown>) => A) => Effect.Effect<A, RaftError>
): Stream.Stream<Exit, RaftError> =>
  Stream.suspend(() => {
    let last: Uint8Array | undefined
    const look = read((history) =>
      Result.try({
        try: () => ({ next: history.next, answer: implementation.answer(history.current, query) }),
        catch: (cause) => fromReason(new InvalidQuery({ detail: messageOf(cause) }))
      })
    ).pipe(Effect.flatMap((result) => Effect.fromResult(result)))
    const pull: Effect.Effect<Exit, RaftError> = Effect.flatMap(look, ({ answer, next }) => {
      if (last !== undefined && Bytes.Equivalence(last, answer)) return Effect.andThen(next, pull)
      last = answer
      return Effect.succeed(implementation.decodeAnswer(query._tag, answer))
    })
    return Stream.fromEffectRepeat(pull)
  })

/** Follows the answer through a client, which continues at another node when this one stops. */
export const fromClient = (
  implementation: Implementation,
  query: Tagged,
  client: { readonly subscribe: Subscribe }
): Stream.Stream<Exit, RaftError> =>
  Stream.unwrap(
    Effect.map(
      Effect.try({
        try: () => implementation.machine.queries!.query.encode(query),
        catch: (cause) => fromReason(new InvalidQuery({ detail: messageOf(cause) }))
      }),
      (encoded) => {
        let after = -1
        return client
          .subscribe({
            request: () => RemoteStreams.request.encode({ _tag: "Answers", after, query: encoded })
          })
          .pipe(
            Stream.map((bytes) => {
              const { answer, index } = RemoteStreams.decodeAnswer(bytes)
              after = index
              return answer
            }),
            // The next node sends its first answer in any case.
            Stream.changesWith(Bytes.Equivalence),
            Stream.map((answer) => implementation.decodeAnswer(query._tag, answer))
          )
      }
    )
  )

/**
 * The stream `changes` of a query: the answer, and then each new one. A node computes the answer again after each change of
 * the state, and sends it only if it differs.
 */
import * as Bytes from "effect/Bytes"
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import type { RaftError } from "../../RaftError.ts"
import { type Channel, invalidQuery, type LocalState, tryEager } from "../calls/Channel.ts"
import type { History } from "../model/History.ts"
import type { Implementation } from "./Implementation.ts"
import * as RemoteStreams from "./RemoteStreams.ts"

/** Follows the encoded answer to an encoded query. */
export const follow = (
  implementation: Implementation,
  channel: Channel,
  query: Uint8Array
): Stream.Stream<Uint8Array, RaftError> =>
  channel.local === undefined
    ? followRemote(channel, query)
    : followLocal(implementation, channel.local(), query)

/** The answer is computed when the consumer asks for it, so a slow one gets only the latest. */
const followLocal = (
  { answer, machine }: Implementation,
  { outdated, read }: LocalState,
  bytes: Uint8Array
) =>
  Stream.unwrap(
    Effect.map(
      tryEager(() => machine.query.decode(bytes), invalidQuery),
      (query) => {
        let last: Uint8Array | undefined
        const evaluate = (history: History) =>
          tryEager(() => ({ next: history.next, current: answer(history.current, query) }), invalidQuery)
        const poll = Effect.flatten(read(evaluate, { consistency: "stale" }, query))
        const pull: Effect.Effect<Uint8Array, RaftError> = Effect.flatMap(poll, ({ current, next }) => {
          if (last !== undefined && Bytes.Equivalence(last, current)) return Effect.andThen(next, pull)
          last = current
          return Effect.succeed(current)
        })
        return Stream.interruptWhen(Stream.fromEffectRepeat(pull), outdated)
      }
    )
  )

/** A client continues at another node when this one stops. */
const followRemote = (channel: Channel, query: Uint8Array) => {
  let after = -1
  return channel
    .subscribe({ request: () => RemoteStreams.request.encode({ _tag: "Answers", after, query }) })
    .pipe(
      Stream.map((bytes) => {
        const { answer, index } = RemoteStreams.decodeAnswer(bytes)
        after = index
        return answer
      }),
      // The next node sends its first answer in any case.
      Stream.changesWith(Bytes.Equivalence)
    )
}

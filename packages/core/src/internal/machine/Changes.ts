/**
 * The stream `changes` of a state machine.
 */
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import * as Monotonic from "../../Monotonic.ts"
import type { RaftError } from "../../RaftError.ts"
import type { Subscribe } from "../client/Subscriptions.ts"
import * as TimeSlice from "../model/TimeSlice.ts"
import { type Change, StateReplay } from "./StateReplay.ts"
import type { History } from "./History.ts"
import type { Implementation, Tagged } from "./Implementation.ts"
import * as RemoteStreams from "./RemoteStreams.ts"

/** Follows the history of a node in this process. */
export const fromNode = (
  implementation: Implementation,
  after: number | undefined,
  read: <A>(f: (history: History<unknown>) => A) => Effect.Effect<A, RaftError>
): Stream.Stream<Change<unknown, Tagged>, RaftError> =>
  Stream.suspend(() => {
    const replay = new StateReplay(implementation, after)
    const look = Effect.clockWith((clock) =>
      read((history) => {
        const update = history.since(replay.position)
        const changes = replay.take(
          update,
          TimeSlice.begin(() => Monotonic.millisOf(clock))
        )
        const isBehind = (update.commands.at(-1)?.meta.index ?? -1) > replay.position.after
        return { changes, next: isBehind ? Effect.void : history.next }
      })
    )
    const pull: Effect.Effect<ReadonlyArray<Change<unknown, Tagged>>, RaftError> = Effect.flatMap(
      look,
      ({ changes, next }) => (changes.length > 0 ? Effect.succeed(changes) : Effect.andThen(next, pull))
    )
    return Stream.flattenIterable(Stream.fromEffectRepeat(pull))
  })

/** Follows the history of a node through a client, which continues at another node when this one stops. */
export const fromClient = (
  implementation: Implementation,
  after: number | undefined,
  client: { readonly subscribe: Subscribe }
): Stream.Stream<Change<unknown, Tagged>, RaftError> =>
  Stream.suspend(() => {
    const replay = new StateReplay(implementation, after)
    const { version } = implementation
    return client
      .subscribe({
        request: () => RemoteStreams.request.encode({ _tag: "Changes", ...replay.position, version })
      })
      .pipe(
        Stream.map((item) => replay.take(implementation.decodeUpdate(item))),
        Stream.flattenIterable
      )
  })

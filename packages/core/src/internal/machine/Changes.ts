/**
 * The stream `changes` of a state machine, and its `state` in a remote client.
 */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Stream from "effect/Stream"
import * as Monotonic from "../../Monotonic.ts"
import type { RaftError } from "../../RaftError.ts"
import type { Subscribe } from "../client/Subscriptions.ts"
import * as TimeSlice from "../model/TimeSlice.ts"
import { type Change, StateReplay } from "./StateReplay.ts"
import type { History, Update } from "./History.ts"
import type { Implementation, Tagged } from "./Implementation.ts"
import * as RemoteState from "./RemoteState.ts"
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
    const receive = RemoteState.receiver(implementation.stateCodec)
    return client
      .subscribe({
        request: () => RemoteStreams.request.encode({ _tag: "Changes", ...replay.position, version })
      })
      .pipe(
        Stream.mapEffect((bytes) =>
          Effect.flatMap(receive(RemoteState.item.decode(bytes)), (update) => takeAll(replay, update))
        ),
        Stream.flattenIterable
      )
  })

/** Replays all commands of an update, and lets other fibers run in between. */
const takeAll = (
  replay: StateReplay,
  update: Update<unknown>
): Effect.Effect<ReadonlyArray<Change<unknown, Tagged>>> =>
  Effect.clockWith((clock) => {
    const changes = replay.take(
      update,
      TimeSlice.begin(() => Monotonic.millisOf(clock))
    )
    if (update.commands.length <= 1) return Effect.succeed(changes)
    // It also yields after the last command, because a client that catches up gets many items at once.
    const commands = update.commands.filter(({ meta }) => meta.index > replay.position.after)
    const rest = Effect.andThen(Effect.yieldNow, takeAll(replay, { commands }))
    return Effect.map(rest, (later) => [...changes, ...later])
  })

/**
 * The state, given the answer to its query. A large state follows in a stream, from any node that has applied as much as
 * the one that answered.
 */
export const stateFromClient = Effect.fnUntraced(function* (
  implementation: Implementation,
  answer: Uint8Array,
  client: { readonly subscribe: Subscribe }
) {
  // The state of a newer version is readable if this client's Schema accepts it.
  const known = (version: number) => Math.min(version, implementation.version)
  const receive = RemoteState.receiver((version) => implementation.stateCodec(known(version)))
  const { index, isLast } = RemoteState.item.decode(answer).piece!
  const items = isLast
    ? Stream.succeed(answer)
    : client.subscribe({ request: () => RemoteStreams.request.encode({ _tag: "State", index }) })
  const { from } = yield* items.pipe(
    Stream.mapEffect((bytes) => receive(RemoteState.item.decode(bytes))),
    Stream.filter((update) => update.from !== undefined),
    Stream.runHead,
    Effect.map(Option.getOrThrow)
  )
  return { isError: false, value: implementation.stateOf({ ...from!, version: known(from!.version) }) }
})

/**
 * The stream `changes` of a state machine, and its `state` in a remote client.
 */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Stream from "effect/Stream"
import * as Monotonic from "../../Monotonic.ts"
import type { RaftError } from "../../RaftError.ts"
import type { Channel, LocalState } from "../calls/Channel.ts"
import type { Tagged } from "../model/Machine.ts"
import * as TimeSlice from "../model/TimeSlice.ts"
import { type Change, StateReplay } from "./StateReplay.ts"
import type { Update } from "../model/History.ts"
import type { Implementation } from "../machine/Implementation.ts"
import * as RemoteState from "./RemoteState.ts"
import * as RemoteStreams from "./RemoteStreams.ts"

/** Follows the changes after the index `after`; by default, from the current state on. */
export const follow = (
  implementation: Implementation,
  channel: Channel,
  after: number | undefined
): Stream.Stream<Change<unknown, Tagged>, RaftError> =>
  channel.local === undefined
    ? followRemote(implementation, after, channel)
    : followLocal(implementation, after, channel.local())

const followLocal = (
  implementation: Implementation,
  after: number | undefined,
  { outdated, read }: LocalState
): Stream.Stream<Change<unknown, Tagged>, RaftError> =>
  Stream.suspend(() => {
    const replay = new StateReplay(implementation, after)
    const poll = Effect.clockWith((clock) =>
      read(
        (history) => {
          const update = history.since(replay.position)
          const changes = replay.take(
            update,
            TimeSlice.begin(() => Monotonic.millisOf(clock))
          )
          const isBehind = (update.commands.at(-1)?.meta.index ?? -1) > replay.position.after
          return { changes, next: isBehind ? Effect.void : history.next }
        },
        { consistency: "stale" }
      )
    )
    const pull: Effect.Effect<ReadonlyArray<Change<unknown, Tagged>>, RaftError> = Effect.flatMap(
      poll,
      ({ changes, next }) => (changes.length > 0 ? Effect.succeed(changes) : Effect.andThen(next, pull))
    )
    return Stream.interruptWhen(Stream.flattenIterable(Stream.fromEffectRepeat(pull)), outdated)
  })

/** A client continues at another node when this one stops. */
const followRemote = (
  implementation: Implementation,
  after: number | undefined,
  channel: Channel
): Stream.Stream<Change<unknown, Tagged>, RaftError> =>
  Stream.suspend(() => {
    const replay = new StateReplay(implementation, after)
    const { version } = implementation
    const receive = RemoteState.receiver(implementation.stateCodec)
    return channel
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
export const receiveState = Effect.fnUntraced(function* (
  implementation: Implementation,
  channel: Channel,
  answer: Uint8Array
) {
  // The state of a newer version is readable if this client's Schema accepts it.
  const known = (version: number) => Math.min(version, implementation.version)
  const receive = RemoteState.receiver((version) => implementation.stateCodec(known(version)))
  const { index, isLast } = RemoteState.item.decode(answer).chunk!
  const items = isLast
    ? Stream.succeed(answer)
    : channel.subscribe({ request: () => RemoteStreams.request.encode({ _tag: "State", index }) })
  const { from } = yield* items.pipe(
    Stream.mapEffect((bytes) => receive(RemoteState.item.decode(bytes))),
    Stream.filter((update) => update.from !== undefined),
    Stream.runHead,
    Effect.map(Option.getOrThrow)
  )
  return implementation.stateOf({ ...from!, version: known(from!.version) })
})

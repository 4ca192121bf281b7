/**
 * Send values to another task, with and without a buffer.
 *
 * Go: a send on an unbuffered channel returns when a receiver has taken the value. On a buffered channel it
 * waits only while the buffer is full.
 *
 * Effect: a bounded `Queue` is the buffered channel. For the unbuffered one, the message contains a
 * `Deferred`, which the receiver completes. In effect-raft the proposals of clients are answered like this.
 */
import * as Clock from "effect/Clock"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Queue from "effect/Queue"
import { runAlone } from "./runAlone.ts"

export interface Channel<A> {
  readonly send: (value: A) => Effect.Effect<void>
  readonly receive: Effect.Effect<A>
}

/** `send` returns when a receiver has taken the value. */
export const unbuffered = Effect.fnUntraced(function* <A>() {
  const handOvers = yield* Queue.bounded<{ readonly value: A; readonly taken: Deferred.Deferred<void> }>(1)
  const channel: Channel<A> = {
    send: Effect.fnUntraced(function* (value) {
      const taken = yield* Deferred.make<void>()
      yield* Queue.offer(handOvers, { value, taken })
      yield* Deferred.await(taken)
    }),
    receive: Effect.gen(function* () {
      const { taken, value } = yield* Queue.take(handOvers)
      yield* Deferred.succeed(taken, undefined)
      return value
    })
  }
  return channel
})

/** `send` returns at once as long as fewer than `capacity` values wait. */
export const buffered = Effect.fnUntraced(function* <A>(capacity: number) {
  const queue = yield* Queue.bounded<A>(capacity)
  const channel: Channel<A> = {
    send: (value) => Effect.asVoid(Queue.offer(queue, value)),
    receive: Queue.take(queue)
  }
  return channel
})

/**
 * Sends `count` values to a receiver that takes one per second. Returns the time at which each send returned,
 * in milliseconds since the start.
 */
export const sendTimes = Effect.fnUntraced(function* (channel: Channel<number>, count: number) {
  const startedAt = yield* Clock.currentTimeMillis
  yield* Effect.forkScoped(Effect.forever(Effect.delay(channel.receive, "1 second")))
  const times: Array<number> = []
  for (let value = 0; value < count; value++) {
    yield* channel.send(value)
    const now = yield* Clock.currentTimeMillis
    times.push(now - startedAt)
  }
  return times
}, Effect.scoped)

runAlone(
  import.meta,
  Effect.all({
    unbuffered: Effect.flatMap(unbuffered<number>(), (channel) => sendTimes(channel, 3)),
    bufferOfTwo: Effect.flatMap(buffered<number>(2), (channel) => sendTimes(channel, 3))
  })
)

/**
 * Responses that send the items of a watch. The next item is taken from the state machine when the client has read most of what was sent, so a
 * client that does not read costs little memory.
 */
import type { RaftError } from "@effect-raft/core/RaftError"
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"

/**
 * Adds the reason at the end, and signs of life. The first one is sent at once, because a client gets the headers of the response with the first
 * bytes. The one after a second shows a client that this node serves the watch, also if nothing changes before the node stops.
 */
export const bodyOf = <A>(
  items: Stream.Stream<A, RaftError>,
  {
    alive,
    aliveMillis,
    end
  }: { readonly alive: A; readonly aliveMillis: number; readonly end: (reason: string) => A }
): Stream.Stream<A> => {
  const pulse = Stream.unwrap(Effect.as(Effect.sleep("1 second"), Stream.tick(aliveMillis))).pipe(
    Stream.map(() => alive)
  )
  return items.pipe(
    Stream.catch(({ message }) => Stream.succeed(end(message))),
    Stream.merge(pulse, { haltStrategy: "left" }),
    Stream.prepend([alive])
  )
}

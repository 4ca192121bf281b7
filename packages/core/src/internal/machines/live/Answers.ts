/** The stream `changes` of a query: the answer, and then each new one. `LiveQueries` computes them in the node. */
import * as Array from "effect/Array"
import * as Bytes from "effect/Bytes"
import * as Effect from "effect/Effect"
import * as Hex from "effect/encoding/Hex"
import * as Stream from "effect/Stream"
import type { RaftError } from "../../../RaftError.ts"
import type { Channel } from "../sessions/Channel.ts"
import * as RemoteStreams from "./RemoteStreams.ts"

type Changes<A = unknown> = (payload: object) => Stream.Stream<A, unknown>

/** The parts of a query's method. `decode` fails with the query's error. */
interface Source {
  readonly channel: Channel
  readonly encode: (payload: object | undefined) => Effect.Effect<Uint8Array, RaftError>
  readonly decode: (answer: Uint8Array) => Effect.Effect<unknown, unknown>
}

const sources = new WeakMap<Changes, Source>()

/** Each subscriber decodes its own copy of an answer, which it may change. */
export const makeChanges = (source: Source): Changes => {
  const { channel, decode, encode } = source
  const changes = (payload?: object) =>
    Effect.suspend(() => Effect.map(encode(payload), (query) => follow(channel, query))).pipe(
      Stream.unwrap,
      Stream.mapEffect(decode)
    )
  sources.set(changes, source)
  return changes
}

/** The subscribers with one payload. */
interface Audience<A> {
  subscribers: number
  last?: { readonly answer: Uint8Array; readonly rendered: A }
}

/**
 * Like `changes` with `Stream.map(render)`, but an answer is decoded and rendered once for all subscribers with its payload.
 * Each still has its own subscription and access check, and shares a result only if it has received the same bytes.
 *
 * @category functions
 * @since 0.1.0
 */
export const shareChanges = <A>(changes: Changes, render: (answer: unknown) => A): Changes<A> => {
  const source = sources.get(changes)
  // The application has replaced the method.
  if (source === undefined) return (payload) => Stream.map(changes(payload), (answer) => render(answer))
  const audiences = new Map<string, Audience<A>>()

  const join = (key: string) =>
    Effect.acquireRelease(
      Effect.sync(() => {
        const audience = audiences.get(key) ?? { subscribers: 0 }
        audiences.set(key, audience)
        audience.subscribers += 1
        return audience
      }),
      (audience) =>
        Effect.sync(() => {
          audience.subscribers -= 1
          if (audience.subscribers === 0) audiences.delete(key)
        })
    )

  const renderOnce = (audience: Audience<A>, answer: Uint8Array) =>
    audience.last !== undefined && Bytes.Equivalence(audience.last.answer, answer)
      ? Effect.succeed(audience.last.rendered)
      : Effect.mapEager(source.decode(answer), (value) => {
          const rendered = render(value)
          if (audience.subscribers > 1) audience.last = { answer, rendered }
          return rendered
        })

  return Effect.fnUntraced(function* (payload: object) {
    const query = yield* source.encode(payload)
    const audience = yield* join(Hex.encode(query))
    return Stream.mapEffect(follow(source.channel, query), (answer) => renderOnce(audience, answer))
  }, Stream.unwrap)
}

/** Follows the encoded answer to an encoded query. */
const follow = (channel: Channel, query: Uint8Array): Stream.Stream<Uint8Array, RaftError> =>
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

/** The stream `changes` of a query: the answer, and then each new one. `LiveQueries` computes them in the node. */
import * as Array from "effect/Array"
import * as Bytes from "effect/Bytes"
import * as Effect from "effect/Effect"
import * as Hex from "effect/encoding/Hex"
import type * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import type { RaftError } from "../../../RaftError.ts"
import type { Channel } from "../sessions/Channel.ts"
import * as RemoteStreams from "./RemoteStreams.ts"

export type Changes<A = unknown> = (payload: object) => Stream.Stream<A, unknown>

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

/** A query whose answers are decoded and rendered once for all subscribers with the same payload. */
export interface SharedQuery<A> {
  readonly channel: Channel
  /** Joins the subscribers of a payload. `render` shares a result only for the same bytes, and fails with a declared error. */
  readonly join: (
    payload: object
  ) => Effect.Effect<
    { readonly query: Uint8Array; readonly render: (answer: Uint8Array) => Effect.Effect<A, unknown> },
    RaftError,
    Scope.Scope
  >
}

/** `undefined` if the application has replaced the method. */
export const share = <A>(changes: Changes, render: (answer: unknown) => A): SharedQuery<A> | undefined => {
  const source = sources.get(changes)
  if (source === undefined) return undefined
  const audiences = new Map<string, Audience<A>>()

  const joinAudience = (key: string) =>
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

  return {
    channel: source.channel,
    join: Effect.fnUntraced(function* (payload) {
      const query = yield* source.encode(payload)
      const audience = yield* joinAudience(Hex.encode(query))
      return { query, render: (answer: Uint8Array) => renderOnce(audience, answer) }
    })
  }
}

/**
 * Like `changes` with `Stream.map(render)`, but an answer is decoded and rendered once for all subscribers with its payload.
 * Each still has its own subscription and access check, and shares a result only if it has received the same bytes.
 *
 * @category functions
 * @since 0.1.0
 */
export const shareChanges = <A>(changes: Changes, render: (answer: unknown) => A): Changes<A> => {
  const shared = share(changes, render)
  if (shared === undefined) return (payload) => Stream.map(changes(payload), (answer) => render(answer))
  return (payload) =>
    Stream.unwrap(
      Effect.map(shared.join(payload), (joined) =>
        Stream.mapEffect(follow(shared.channel, joined.query), joined.render)
      )
    )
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

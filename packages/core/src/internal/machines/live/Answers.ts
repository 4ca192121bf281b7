/**
 * The stream `changes` of a query: the answer, and then each new one. `LiveQueries` computes them in the
 * node.
 */
import * as Array from "effect/Array"
import * as Bytes from "effect/Bytes"
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import type { RaftError } from "../../../RaftError.ts"
import type { Channel } from "../sessions/Channel.ts"
import * as RemoteStreams from "./RemoteStreams.ts"
import type { OpenOptions, Transition } from "../model/QuerySet.ts"
import * as RemoteQuerySet from "./RemoteQuerySet.ts"

export type Changes<A = unknown> = (payload: object) => Stream.Stream<A, unknown>

/** The parts of a query's method. `decode` fails with the query's error. */
interface Source {
  readonly channel: Channel
  readonly encode: (payload: object | undefined) => Effect.Effect<Uint8Array, RaftError>
  readonly decode: (answer: Uint8Array) => Effect.Effect<unknown, unknown>
}

const sources = new WeakMap<Changes, Source>()

/** `undefined` if the application has replaced the method. */
export const sourceOf = (changes: Changes): Source | undefined => sources.get(changes)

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

/** Follows the encoded answer to an encoded query. */
export const follow = (channel: Channel, query: Uint8Array): Stream.Stream<Uint8Array, RaftError> =>
  channel.local === undefined ? followRemote(channel, query) : channel.local().follow(query)

/** Follows the transitions of a new query set. */
export const followSet = (channel: Channel, options: OpenOptions): Stream.Stream<Transition, RaftError> =>
  channel.local === undefined ? RemoteQuerySet.follow(channel, options) : channel.local().followSet(options)

/**
 * A client continues at another node when this one stops. That node's first answer is linearizable, so never
 * an older one.
 */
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

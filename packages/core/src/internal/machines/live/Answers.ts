/**
 * The subscriber's side of live queries. Each query method has a function `changes`, whose stream emits the
 * current answer, and then each new one. `service/layers/Methods.ts` creates that function with
 * `makeChanges`. `@effect-raft/web` also follows encoded answers and query sets directly.
 *
 * If the channel ends at a node in this process, the answers come straight from that node's `LiveQueries`.
 * Otherwise they arrive over the client's connection, and after a lost connection the stream continues at any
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
import * as QuerySetReceiver from "./QuerySetReceiver.ts"

export type Changes<A = unknown> = (payload: object) => Stream.Stream<A, unknown>

/** What a `changes` function is made of. */
interface Source {
  readonly channel: Channel
  /** Encodes the query together with its payload. */
  readonly encode: (payload: object | undefined) => Effect.Effect<Uint8Array, RaftError>
  /** Fails if the answer is one of the errors that the query declares. */
  readonly decode: (answer: Uint8Array) => Effect.Effect<unknown, unknown>
}

const sources = new WeakMap<Changes, Source>()

/**
 * Returns the parts of a `changes` function, so that a web server can decode an answer once for all of its
 * subscribers. Returns `undefined` if the function is not from `makeChanges`, because the application has
 * replaced the method.
 */
export const sourceOf = (changes: Changes): Source | undefined => sources.get(changes)

/**
 * Makes the `changes` function of a query. Each subscriber decodes its own copy of an answer, so one that
 * modifies its copy does not affect the others.
 */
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

/** Opens an empty query set, and follows its transitions (see `model/QuerySet.ts`). */
export const followSet = (channel: Channel, options: OpenOptions): Stream.Stream<Transition, RaftError> =>
  channel.local === undefined ? QuerySetReceiver.follow(channel, options) : channel.local().followSet(options)

/**
 * When the node stops or the connection is lost, `subscribe` sends the same request to any node. The request
 * need not say what the client has seen: the first answer of every subscription is linearizable, so it
 * reflects all commands that the earlier answers did.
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

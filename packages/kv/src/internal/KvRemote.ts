/**
 * The key-value service over the native protocol: `Kv` on top of a `RaftClient`.
 */
import type { InvalidOptions } from "@effect-raft/core/RaftConfig"
import type { Consistency } from "@effect-raft/core/internal/Raft"
import * as RaftClient from "@effect-raft/core/internal/RaftClient"
import type { RaftClientTransport } from "@effect-raft/core/RaftClientTransport"
import * as Session from "@effect-raft/core/internal/Session"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import * as Stream from "effect/Stream"
import { writeWith } from "./Access.ts"
import { defaultMaxValueBytes, fromAccess, Kv } from "../Kv.ts"
import * as KvError from "../KvError.ts"
import { KvMachine } from "../KvMachine.ts"
import type { KvAnswer, KvQuery, RangeAnswer } from "./machine/KvQuery.ts"
import type { Entry } from "./store/Entry.ts"

/** Settings of a native client. */
export interface Options extends RaftClient.Options {
  /** The largest value, in bytes. Default: that of a node with default settings. */
  readonly maxValueBytes?: number
  /**
   * Writes in a session. If an answer is lost, the write is sent again and applied once, and `OutcomeUnknown` is possible only if the
   * session has expired. The first write takes one more command. Default: false.
   */
  readonly exactlyOnce?: boolean
}

/** `Kv` on the nodes at `endpoints`, which are addresses of the client transport. */
export const layer = (options: Options): Layer.Layer<Kv, InvalidOptions, RaftClientTransport> =>
  Layer.effect(Kv, make(options))

const make = Effect.fnUntraced(function* (options: Options) {
  const { exactlyOnce = false, maxValueBytes = defaultMaxValueBytes } = options
  const client = yield* RaftClient.make(KvMachine.machine, options)
  const propose = exactlyOnce ? yield* Session.proposer(client.sessions) : client.propose
  const ask = <A>(query: KvQuery, from: (answer: KvAnswer) => Effect.Effect<A>, consistency?: Consistency) =>
    Effect.matchEffect(client.query(query, consistency === "stale" ? stale : linearizable), {
      onSuccess: from,
      onFailure: (error) => Effect.fail(KvError.fromRead(error))
    })
  return fromAccess({
    maxValueBytes,
    range: (query, consistency) => ask(query, entriesIn, consistency),
    read: (key, consistency) => ask({ _tag: "Get", key }, entryIn, consistency),
    revision: ask({ _tag: "GetRevision" }, revisionIn),
    subscribe: (request, isMiss) => Stream.mapError(client.subscribe({ request, isMiss }), KvError.fromRead),
    write: writeWith(propose)
  })
})

const stale = { consistency: "stale" } as const
const linearizable = { consistency: "linearizable" } as const

const entryIn = (answer: KvAnswer): Effect.Effect<Option.Option<Entry>> =>
  answer === null || !("_tag" in answer) ? Effect.succeed(Option.fromNullOr(answer)) : unexpected(answer)

/** The answer to a range query. */
export const entriesIn = (answer: KvAnswer): Effect.Effect<RangeAnswer> =>
  answer !== null && "_tag" in answer && answer._tag !== "StateRevision"
    ? Effect.succeed(answer)
    : unexpected(answer)

/** The revision of the state, from the answer to `GetRevision`. */
export const revisionIn = (answer: KvAnswer): Effect.Effect<number> =>
  answer !== null && "_tag" in answer ? Effect.succeed(answer.revision) : unexpected(answer)

const unexpected = (answer: KvAnswer) =>
  Effect.die(new Error(`The machine answered another query: ${JSON.stringify(answer)}`))

/**
 * Backups of a running node, one at a time.
 *
 * During a backup, the state machine keeps the old values of changed keys. So a backup ends if its client reads nothing for
 * {@link patienceMillis}, and its stream then fails.
 */
import * as Monotonic from "@effect-raft/core/Monotonic"
import type { RaftError } from "@effect-raft/core/RaftError"
import * as Data from "effect/Data"
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import * as HttpServerResponse from "effect/http/HttpServerResponse"
import type { KvMachine } from "../../KvMachine.ts"
import type * as ApiError from "./ApiError.ts"
import * as KvApi from "./KvApi.ts"

export interface KvBackups {
  /**
   * A response with a backup of the current state. It ends with the request's Scope, also if the body is never read.
   */
  readonly take: Effect.Effect<
    HttpServerResponse.HttpServerResponse,
    typeof ApiError.Unavailable.Type,
    Scope.Scope
  >
}

/** How long a client may read nothing. */
export const patienceMillis = 60_000

/** The client has read nothing for too long. */
class ReaderTooSlow extends Data.TaggedError("ReaderTooSlow")<{}> {}

/** A backup that is being read. */
interface Reading {
  /** `undefined` after the end. */
  pieces: AsyncIterator<Uint8Array> | undefined
  /** When the client last read a piece. */
  takenMillis: number
}

type Raft = (typeof KvMachine.Node)["Service"]

export const make = (raft: Raft): KvBackups => {
  let reading: Reading | undefined

  const claim = Effect.suspend(() => {
    if (reading !== undefined) return busy
    reading = { pieces: undefined, takenMillis: 0 }
    return Effect.succeed(reading)
  })

  const end = (ended: Reading) =>
    Effect.sync(() => {
      ended.pieces = undefined
      if (reading === ended) reading = undefined
    })

  const watch = (watched: Reading): Effect.Effect<void> =>
    Effect.gen(function* () {
      const stillMillis = (yield* Monotonic.currentMillis) - watched.takenMillis
      if (stillMillis >= patienceMillis) return yield* end(watched)
      yield* Effect.sleep(patienceMillis - stillMillis)
      return yield* watch(watched)
    })

  const take = Effect.gen(function* () {
    const begun = yield* Effect.acquireRelease(claim, end)
    const { bytes, header } = yield* Effect.mapError(raft.backup, unavailable)
    begun.takenMillis = yield* Monotonic.currentMillis
    begun.pieces = Stream.toAsyncIterable(bytes)[Symbol.asyncIterator]()
    yield* watch(begun).pipe(Effect.annotateLogs({ fiber: "backup-watch" }), Effect.forkScoped)
    const body = contentsOf(begun)
    return HttpServerResponse.stream(body, {
      contentType: KvApi.backupContentType,
      headers: {
        "content-disposition": `attachment; filename="${header.clusterName}-${header.snapshot.lastIndex}.backup"`
      }
    })
  })

  return { take }
}

const contentsOf = (reading: Reading): Stream.Stream<Uint8Array, ReaderTooSlow> =>
  Stream.unfold(undefined, () =>
    Effect.gen(function* () {
      if (reading.pieces === undefined) return yield* new ReaderTooSlow()
      reading.takenMillis = yield* Monotonic.currentMillis
      const next = yield* Effect.promise(reading.pieces.next.bind(reading.pieces))
      return next.done === true ? undefined : ([next.value, undefined] as const)
    })
  )

const busy = Effect.fail<typeof ApiError.Unavailable.Type>({
  error: "Unavailable",
  message: "this node is making another backup; wait until it has ended, or use another node",
  outcome: "none",
  reason: "Overloaded"
})

const unavailable = ({ message, reason }: RaftError): typeof ApiError.Unavailable.Type => ({
  error: "Unavailable",
  message,
  outcome: "none",
  reason: reason._tag
})

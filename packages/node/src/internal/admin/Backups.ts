/**
 * Backups of a running node, one at a time.
 *
 * During a backup, the state machine keeps the previous state, or a copy on disk. So a backup ends if its
 * client reads nothing for {@link stallTimeoutMillis}, and its stream then fails.
 */
import type * as RaftNode from "@effect-raft/core/RaftNode"
import type { StorageError } from "@effect-raft/core/RaftStorage"
import { ErrorText, Monotonic } from "@effect-raft/core/unstable"
import type { NonEmptyReadonlyArray } from "effect/Array"
import * as Data from "effect/Data"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import type * as Pull from "effect/Pull"
import * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import * as HttpServerResponse from "effect/http/HttpServerResponse"
import * as ApiError from "../http/ApiError.ts"
import { backupContentType } from "./Api.ts"

export interface Backups {
  /**
   * A response with a backup of the current state. It ends with the request's Scope, also if the body is
   * never read.
   */
  readonly take: Effect.Effect<
    HttpServerResponse.HttpServerResponse,
    typeof ApiError.Unavailable.Type,
    Scope.Scope
  >
}

/** How long a client may read nothing. */
export const stallTimeoutMillis = 60_000

/** The client has read nothing for too long. */
class ReaderTooSlow extends Data.TaggedError("ReaderTooSlow")<{}> {}

/** A backup that is being read. */
interface Reading {
  /** `undefined` after the end. */
  chunks: Pull.Pull<NonEmptyReadonlyArray<Uint8Array>, StorageError> | undefined
  /** Holds the backup and the stream of its chunks. */
  readonly scope: Scope.Closeable
  /** When the client last read a chunk. */
  takenMillis: number
}

export const make = (node: Pick<RaftNode.RaftNode["Service"], "backup">): Backups => {
  let reading: Reading | undefined

  const claim = Effect.suspend(() => {
    if (reading !== undefined) return busy
    reading = { chunks: undefined, scope: Scope.makeUnsafe(), takenMillis: 0 }
    return Effect.succeed(reading)
  })

  const end = (ended: Reading) =>
    Effect.suspend(() => {
      ended.chunks = undefined
      if (reading === ended) reading = undefined
      return Scope.close(ended.scope, Exit.void)
    })

  const watch = (watched: Reading): Effect.Effect<void> =>
    Effect.gen(function* () {
      const stillMillis = (yield* Monotonic.currentMillis) - watched.takenMillis
      if (stillMillis >= stallTimeoutMillis) return yield* end(watched)
      yield* Effect.sleep(stallTimeoutMillis - stillMillis)
      return yield* watch(watched)
    })

  const take = Effect.gen(function* () {
    const begun = yield* Effect.acquireRelease(claim, end)
    const { clusterName, snapshot } = yield* node.backup.pipe(
      Scope.provide(begun.scope),
      Effect.tapErrorTag("StorageError", logFailure),
      Effect.mapError((error) =>
        error._tag === "RaftError" ? ApiError.unavailable(error) : copyFailed(error)
      ),
      // Only `begun` refers to the bytes, so that its end releases the state.
      Effect.flatMap(({ bytes, header }) =>
        Effect.map(Scope.provide(Stream.toPull(bytes), begun.scope), (chunks) => {
          begun.chunks = chunks.pipe(
            Effect.tapErrorTag("StorageError", logFailure),
            Effect.tapDefect(logFailure)
          )
          return header
        })
      )
    )
    begun.takenMillis = yield* Monotonic.currentMillis
    yield* watch(begun).pipe(Effect.annotateLogs({ fiber: "backup-watch" }), Effect.forkScoped)
    return HttpServerResponse.stream(contentsOf(begun), {
      contentType: backupContentType,
      headers: { "content-disposition": `attachment; filename="${clusterName}-${snapshot.lastIndex}.backup"` }
    })
  })

  return { take }
}

/** After the response has begun, its client only sees the connection close. */
const logFailure = (cause: unknown) => Effect.logError(`The backup failed: ${ErrorText.messageOf(cause)}`)

const copyFailed = ({ message }: StorageError): typeof ApiError.Unavailable.Type => ({
  error: "Unavailable",
  message: `the state could not be copied for the backup: ${message}`,
  outcome: "none",
  reason: "StorageFailure"
})

const contentsOf = (reading: Reading): Stream.Stream<Uint8Array, ReaderTooSlow | StorageError> =>
  Stream.fromPull(
    Effect.succeed(
      Effect.flatMap(
        Monotonic.currentMillis,
        (nowMillis): Pull.Pull<NonEmptyReadonlyArray<Uint8Array>, ReaderTooSlow | StorageError> => {
          reading.takenMillis = nowMillis
          return reading.chunks ?? Effect.fail(new ReaderTooSlow())
        }
      )
    )
  )

const busy = Effect.fail<typeof ApiError.Unavailable.Type>({
  error: "Unavailable",
  message: "this node is making another backup; wait until it has finished, or use another node",
  outcome: "none",
  reason: "Overloaded"
})

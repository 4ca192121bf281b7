/**
 * Serves `GET /backup`, which streams a backup of a running node to the client.
 *
 * While a backup is being downloaded, the node has to keep the state that it shows, either in memory or as a
 * copy on disk. So a node makes only one backup at a time, and abandons it if its client reads nothing for
 * {@link stallTimeoutMillis}. The stream of an abandoned backup fails, so that the client cannot take a part
 * of the backup for the whole.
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
   * Takes a backup of the current state, and returns the response that streams it. The backup is released at
   * the latest when the request's Scope closes, even if the body is never read. Fails if another backup is
   * under way, or if the node cannot take one.
   */
  readonly take: Effect.Effect<
    HttpServerResponse.HttpServerResponse,
    typeof ApiError.Unavailable.Type,
    Scope.Scope
  >
}

/** How long a client may go without reading before its backup is abandoned. */
export const stallTimeoutMillis = 60_000

/** The backup was abandoned, because its client had read nothing for too long. */
class ReaderTooSlow extends Data.TaggedError("ReaderTooSlow")<{}> {}

/** A backup that is being taken or sent. */
interface Download {
  /**
   * Pulls the next chunks. It is `undefined` until the backup has been taken, and again after its release.
   */
  pullChunks: Pull.Pull<NonEmptyReadonlyArray<Uint8Array>, StorageError> | undefined
  /**
   * Owns the backup and the stream of its chunks. It is separate from the request's Scope, so that it can
   * close first.
   */
  readonly scope: Scope.Closeable
  /** When the client last asked for a chunk. Until its first request, when the backup was ready. */
  lastReadMillis: number
}

export const make = (node: Pick<RaftNode.RaftNode["Service"], "backup">): Backups => {
  /** The download that is under way, if any. No other one can begin until it is released. */
  let current: Download | undefined

  const claim = Effect.suspend(() => {
    if (current !== undefined) return failAsBusy
    current = { pullChunks: undefined, scope: Scope.makeUnsafe(), lastReadMillis: 0 }
    return Effect.succeed(current)
  })

  const release = (download: Download) =>
    Effect.suspend(() => {
      download.pullChunks = undefined
      // An abandoned download is released a second time when its request ends. Another one may have begun by
      // then.
      if (current === download) current = undefined
      return Scope.close(download.scope, Exit.void)
    })

  const releaseWhenStalled = (download: Download): Effect.Effect<void> =>
    Effect.gen(function* () {
      const idleMillis = (yield* Monotonic.currentMillis) - download.lastReadMillis
      if (idleMillis >= stallTimeoutMillis) return yield* release(download)
      yield* Effect.sleep(stallTimeoutMillis - idleMillis)
      return yield* releaseWhenStalled(download)
    })

  /**
   * Takes the backup, sets `download.pullChunks`, and returns only the backup's header. Nothing else may
   * refer to the bytes, or the old state would stay in memory after `release`, for as long as the request is
   * open.
   */
  const open = (download: Download) =>
    node.backup.pipe(
      Scope.provide(download.scope),
      Effect.tapErrorTag("StorageError", logFailure),
      Effect.mapError((error) =>
        error._tag === "RaftError" ? ApiError.unavailable(error) : copyFailed(error)
      ),
      Effect.flatMap(({ bytes, header }) =>
        Effect.map(Scope.provide(Stream.toPull(bytes), download.scope), (pullChunks) => {
          download.pullChunks = pullChunks.pipe(
            Effect.tapErrorTag("StorageError", logFailure),
            Effect.tapDefect(logFailure)
          )
          return header
        })
      )
    )

  const take = Effect.gen(function* () {
    const download = yield* Effect.acquireRelease(claim, release)
    const { clusterName, snapshot } = yield* open(download)
    // The timeout starts only now, so that the time for copying a large database is not held against the
    // client.
    download.lastReadMillis = yield* Monotonic.currentMillis
    yield* releaseWhenStalled(download).pipe(
      Effect.annotateLogs({ fiber: "backup-watch" }),
      Effect.forkScoped
    )
    return HttpServerResponse.stream(bodyOf(download), {
      contentType: backupContentType,
      headers: { "content-disposition": `attachment; filename="${clusterName}-${snapshot.lastIndex}.backup"` }
    })
  })

  return { take }
}

/**
 * The body of the response. It records the time of each read, and fails once the download has been released.
 */
const bodyOf = (download: Download): Stream.Stream<Uint8Array, ReaderTooSlow | StorageError> => {
  const pull = Effect.flatMap(
    Monotonic.currentMillis,
    (nowMillis): Pull.Pull<NonEmptyReadonlyArray<Uint8Array>, ReaderTooSlow | StorageError> => {
      download.lastReadMillis = nowMillis
      return download.pullChunks ?? Effect.fail(new ReaderTooSlow())
    }
  )
  return Stream.fromPull(Effect.succeed(pull))
}

/**
 * Once the response has begun, the client only sees its connection close, so the reason must be in the log.
 */
const logFailure = (cause: unknown) => Effect.logError(`The backup failed: ${ErrorText.messageOf(cause)}`)

const copyFailed = ({ message }: StorageError): typeof ApiError.Unavailable.Type => ({
  error: "Unavailable",
  message: `the state could not be copied for the backup: ${message}`,
  outcome: "none",
  reason: "StorageFailure"
})

const failAsBusy = Effect.fail<typeof ApiError.Unavailable.Type>({
  error: "Unavailable",
  message: "this node is making another backup; wait until it has finished, or use another node",
  outcome: "none",
  reason: "Overloaded"
})

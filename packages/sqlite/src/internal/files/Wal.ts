/**
 * Keeps SQLite's write-ahead log (WAL) short without blocking the event loop. `Generation` uses it for each
 * open database file.
 *
 * Each commit appends its pages to the WAL, as _frames_. A _checkpoint_ copies frames into the database file.
 * Only when all frames have been copied can the next write _reset_ the WAL, and start again at its beginning.
 * Under a steady load, commits keep adding frames during a checkpoint, so we make two:
 *
 * 1. The _background checkpoint_ copies most frames while commands continue.
 * 2. The _final checkpoint_ copies those that were added meanwhile. Commands wait for it, but it is short.
 *
 * If a checkpoint fails, so does `boundWal`, and the node stops.
 */
import type { StorageError } from "@effect-raft/core/RaftStorage"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import type * as Latch from "effect/Latch"
import type * as Scope from "effect/Scope"
import type { DatabaseSync } from "node:sqlite"
import { attempt } from "./FileErrors.ts"
import * as Position from "./Position.ts"
import type { Thread } from "./Thread.ts"

/** Sizes of the WAL, in frames. A frame holds one page. */
export interface WalLimits {
  /**
   * A background checkpoint begins at this size. If the WAL grows by another two times this size before that
   * checkpoint ends, commands wait for it.
   */
  readonly checkpointFrames: number
  /**
   * At this size, 1 GiB by default, commands wait until all {@link Readers} have ended, so that the WAL can be
   * reset.
   */
  readonly maxFramesDuringCopy: number
}

/**
 * Tracks the _readers_: copies, slow queries and migrations, which keep a transaction open on an earlier
 * commit. SQLite cannot reset the WAL until they end, so no background checkpoint begins while there is one.
 */
export interface Readers {
  /** Registers a reader until the Scope closes. */
  readonly pin: Effect.Effect<void, never, Scope.Scope>
  readonly awaitNone: Effect.Effect<void>
  /**
   * Closed from just before a migration's commit until the node has applied its entry. In that time, a new
   * connection may see a schema that the main connection does not see yet, so slow queries wait.
   */
  readonly isApplied: Latch.Latch
  /** Whether the WAL is large enough for a checkpoint. */
  readonly isWalLarge: () => boolean
  /**
   * Tries to reset the WAL now, if it is large and has no readers. Slow queries that follow each other
   * without a gap would keep it from ever being reset, so each of them runs this first.
   *
   * Checkpoints advance only after commits, and an idle node makes none. So `commit` must make the node
   * commit even if nothing has changed.
   */
  readonly resetLargeWal: (commit: Effect.Effect<void>) => Effect.Effect<void>
}

/** With pages of 4 KiB, these are 16 MiB and 1 GiB. */
export const defaultLimits: WalLimits = { checkpointFrames: 4096, maxFramesDuringCopy: 262_144 }

/** A passive checkpoint copies as many frames as it can without waiting for other connections. */
const checkpoint = "PRAGMA wal_checkpoint(PASSIVE)"

interface BackgroundCheckpoint {
  readonly fiber: Fiber.Fiber<void, StorageError>
  /** The size of the WAL when the checkpoint began. */
  readonly beganAtFrames: number
}

export interface Wal {
  /**
   * Runs after each commit, and takes the next step towards a reset of the WAL, if one is due. The node
   * applies no entries until it returns. `beginTransaction` must begin the main connection's next
   * transaction.
   */
  readonly boundWal: (beginTransaction: () => void) => Effect.Effect<void, StorageError>
  /**
   * Waits for a background checkpoint, and cancels the final one that would follow it. Run it before a
   * migration. The final checkpoint would otherwise have to copy all pages of the migration, while commands
   * wait.
   */
  readonly abandonCheckpoint: Effect.Effect<void, StorageError>
  /** Updates the known size of the WAL. Call it when another connection has committed. */
  readonly countFrames: () => void
  readonly readers: Readers
}

interface Options {
  /** The main connection, on the event loop. */
  readonly db: DatabaseSync
  /** The connection in a worker thread, which makes the checkpoints. */
  readonly thread: Thread
  readonly path: string
  readonly limits: WalLimits
  /** The Scope in which background checkpoints run. */
  readonly scope: Scope.Scope
  /** An open latch. From now on, it is open exactly while there is no reader. */
  readonly noReaders: Latch.Latch
  /** An open latch, for {@link Readers.isApplied}. */
  readonly isApplied: Latch.Latch
}

export const make = ({ db, isApplied, limits, noReaders, path, scope, thread }: Options): Wal => {
  let readerCount = 0
  /** The size of the WAL at the last `countFrames`, which runs after each commit. */
  let frames = 0
  /**
   * Set when a background checkpoint begins. It stays set after its fiber has ended, until that is joined.
   */
  let background: BackgroundCheckpoint | undefined

  /** Updates `frames`. A NOOP checkpoint copies nothing, and only reports the size of the WAL. */
  const countFrames = (): void => {
    frames = Number(db.prepare("PRAGMA wal_checkpoint(NOOP)").get()?.["log"])
  }
  const updateFrames = attempt("checkpoint", path, countFrames)

  const boundWal = Effect.fnUntraced(function* (beginTransaction: () => void) {
    yield* updateFrames

    // Step 1: begin a background checkpoint.
    if (background === undefined) {
      if (frames >= limits.maxFramesDuringCopy) yield* noReaders.await
      if (frames < limits.checkpointFrames || !noReaders.isOpen()) return
      // If no commit comes during the checkpoint, it copies all frames. The next write would then reset the
      // WAL and fsync it, on the event loop. A transaction that began before the checkpoint cannot reset the
      // WAL, so the next one is begun now.
      yield* attempt("checkpoint", path, beginTransaction)
      const fiber = yield* Effect.forkIn(thread.exec(checkpoint), scope)
      background = { fiber, beganAtFrames: frames }
      return
    }

    // Let commands continue while the background checkpoint runs, unless the WAL grows too much.
    const { beganAtFrames, fiber } = background
    const isRunning = fiber.pollUnsafe() === undefined
    if (isRunning && frames < beganAtFrames + 2 * limits.checkpointFrames) return
    yield* Fiber.join(fiber)
    background = undefined

    // Step 2: make the final checkpoint, and then a write that changes nothing, so that the thread is the one
    // to reset the WAL. It cannot while the main connection is in a transaction. In that case, a later commit
    // starts over.
    if (db.isTransaction) return
    yield* thread.exec(`${checkpoint}; ${Position.rewrite}`)
    yield* updateFrames
  })

  const readers: Readers = {
    pin: Effect.acquireRelease(
      Effect.sync(() => {
        readerCount += 1
        noReaders.closeUnsafe()
      }),
      () =>
        Effect.sync(() => {
          readerCount -= 1
          if (readerCount === 0) noReaders.openUnsafe()
        })
    ),
    awaitNone: noReaders.await,
    isApplied,
    isWalLarge: () => frames >= limits.checkpointFrames,
    resetLargeWal: Effect.fnUntraced(function* (commit) {
      // Each commit runs `boundWal`, so two are enough: one for each step. If a background checkpoint has
      // already begun, the first commit resets the WAL.
      for (let commits = 0; commits < 2 && readerCount === 0 && readers.isWalLarge(); commits++) {
        if (background !== undefined) yield* Fiber.await(background.fiber)
        yield* commit
      }
    })
  }

  const abandonCheckpoint = Effect.gen(function* () {
    if (background !== undefined) yield* Fiber.join(background.fiber)
    background = undefined
  })

  return { boundWal, abandonCheckpoint, countFrames, readers }
}

/**
 * Frees the blocks of a large removed file in steps. Freeing gigabytes at once stalls every fsync on the file
 * system, the log's too, for so long that a leader steps down.
 *
 * A removed file must stay readable while it is open. So the steps begin when this process has closed its
 * last reader.
 */
import * as Fs from "node:fs/promises"
import { dirname } from "node:path"
import { setTimeout as sleep } from "node:timers/promises"
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"

/** From this size on, freeing a file's blocks takes noticeable time. */
export const largeFileBytes = 64 * 1024 * 1024

const stepBytes = 8 * 1024 * 1024
const pauseMillis = 50

/** For each path, one latch for each open descriptor of a large file. It opens when that is closed. */
const readers = new Map<string, Set<Latch.Latch>>()

/** The files whose blocks are being freed. */
const shrinking = new Set<{ readonly directory: string; leftBytes: number }>()

/** How many more bytes will be free in a moment, because of files that were removed from this directory. */
export const freeingBytes = (directory: string): number =>
  Array.from(shrinking).reduce((sum, each) => sum + (each.directory === directory ? each.leftBytes : 0), 0)

/** Counts a descriptor of the large file at `path` as open, until the returned effect has run. */
export const hold = (path: string): Effect.Effect<void> => {
  const [closed, ofPath] = [Latch.makeUnsafe(false), readers.get(path) ?? new Set<Latch.Latch>()]
  readers.set(path, ofPath.add(closed))
  return Effect.sync(() => {
    ofPath.delete(closed)
    if (ofPath.size === 0 && readers.get(path) === ofPath) readers.delete(path)
    closed.openUnsafe()
  })
}

/**
 * Removes the name of any file at once. The blocks of a large one are freed in the background, or when the
 * process ends.
 */
export const remove = Effect.fnUntraced(function* <E>(path: string, toError: (cause: unknown) => E) {
  const io = <A>(call: () => Promise<A>) => Effect.tryPromise({ try: call, catch: toError })
  const { size } = yield* io(() => Fs.stat(path))
  // If the file cannot be opened, it is freed at once.
  const file =
    size < largeFileBytes
      ? undefined
      : yield* Effect.promise(() => Fs.open(path, "r+").catch(() => undefined))
  const close = Effect.ignore(
    io(async () => file?.close()),
    { log: true }
  )
  yield* Effect.onError(
    io(() => Fs.rm(path)),
    () => close
  )
  if (file === undefined) return
  yield* Effect.forEach(Array.from(readers.get(path) ?? []), Latch.await).pipe(
    Effect.andThen(io(() => shrink(file, dirname(path)))),
    Effect.ignore({ log: true }),
    Effect.andThen(close),
    Effect.forkDetach
  )
}, Effect.uninterruptible)

/** The pauses are in real time, because the disk is. */
const shrink = async (file: Fs.FileHandle, directory: string): Promise<void> => {
  const { nlink, size } = await file.stat()
  // Somebody's hard link, such as that of a backup, still needs the contents.
  if (nlink > 0) return
  const progress = { directory, leftBytes: size }
  shrinking.add(progress)
  try {
    while (progress.leftBytes > 0) {
      const leftBytes = Math.max(0, progress.leftBytes - stepBytes)
      await file.truncate(leftBytes)
      progress.leftBytes = leftBytes
      await sleep(pauseMillis, undefined, { ref: false })
    }
  } finally {
    shrinking.delete(progress)
  }
}

/**
 * Reads a database into the page cache after a start, as PostgreSQL's autoprewarm does. SQLite reads on the
 * event loop, one page at a time, so on a cloud's volume a few thousand cold rows would cause an election.
 */
import * as Effect from "effect/Effect"
import * as Disk from "./Disk.ts"

const stepBytes = 1024 * 1024

/**
 * Reads in the background until the Scope closes. Call it before SQLite opens the file, so that its
 * descriptor is closed after SQLite's: closing any descriptor releases all of the process's locks on a file.
 */
export const start = Effect.fnUntraced(function* (path: string) {
  const file = yield* Disk.open(path, "r")
  const sizeBytes = yield* file.sizeBytes
  // The end of a larger file would only evict its beginning, and the pages that queries need.
  if (sizeBytes > process.availableMemory()) return
  const read = Effect.gen(function* () {
    const buffer = new Uint8Array(Math.min(sizeBytes, stepBytes))
    for (let offset = 0; offset < sizeBytes; offset += stepBytes) {
      const [duration] = yield* Effect.timed(file.read(offset, buffer))
      // The log has the disk to itself for half of the time.
      yield* Effect.sleep(duration)
    }
  })
  yield* Effect.forkScoped(Disk.orWarn(read))
})

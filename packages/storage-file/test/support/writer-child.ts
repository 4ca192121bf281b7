/**
 * The process that `WriterProcess.ts` starts: appends one entry after the other and prints each that is
 * durable.
 */
import { writeSync } from "node:fs"
import * as StorageModel from "@effect-raft/testing/internal/contracts/StorageModel"
import { append, block } from "@effect-raft/testing/internal/contracts/StorageScripts"
import * as NodeLogFileSystem from "../../src/internal/fs/NodeLogFileSystem.ts"
import * as Effect from "effect/Effect"
import { withStore } from "./Stores.ts"

const [directory, segmentBytes, userId] = process.argv.slice(2)
if (directory === undefined) throw new Error("usage: writer-child.ts <directory> <segmentBytes> [userId]")
// After all modules are loaded, because the other user may not be able to read them.
if (userId !== undefined) process.setuid?.(Number(userId))

const program = withStore(
  NodeLogFileSystem.layer,
  (store) =>
    Effect.gen(function* () {
      for (let index = StorageModel.ofRecovered(store.recovered).entries.length + 1; ; index++) {
        yield* store.write(append(block(index, 1, 1, 300)))
        writeSync(1, `${index}\n`)
      }
    }),
  { directory, segmentBytes: Number(segmentBytes) }
)

await Effect.runPromise(program)

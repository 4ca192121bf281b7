/**
 * The child process that `WriterProcess.ts` starts. It appends one entry after the other to a store in real
 * files until it is killed. It _acknowledges_ each entry by printing its index once the entry is durable.
 */
import { writeSync } from "node:fs"
import * as StorageModel from "@effect-raft/testing/internal/contracts/StorageModel"
import { append, block } from "@effect-raft/testing/internal/contracts/StorageScripts"
import * as NodeLogFileSystem from "../../src/internal/fs/NodeLogFileSystem.ts"
import * as Effect from "effect/Effect"
import { withStore } from "./Stores.ts"

const [directory, segmentBytes, userId] = process.argv.slice(2)
if (directory === undefined) throw new Error("usage: writer-child.ts <directory> <segmentBytes> [userId]")
// Change the user only now that all modules are loaded, because the other user may not be able to read them.
if (userId !== undefined) process.setuid?.(Number(userId))

const program = withStore(
  NodeLogFileSystem.layer,
  (store) =>
    Effect.gen(function* () {
      // Continue after an earlier process's entries. The log is never compacted, so it begins at index 1.
      const firstNewIndex = StorageModel.ofRecovered(store.recovered).entries.length + 1
      for (let index = firstNewIndex; ; index++) {
        yield* store.write(append(block(index, 1, 1, 300)))
        // Write to stdout without a buffer, whose contents a kill would lose.
        writeSync(1, `${index}\n`)
      }
    }),
  { directory, segmentBytes: Number(segmentBytes) }
)

await Effect.runPromise(program)

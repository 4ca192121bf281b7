/** Lets the recordings of a release save a backup of their node. */
import * as fs from "node:fs"
import { RaftNode } from "@effect-raft/core/RaftNode"
import { Bytes, Effect, Stream } from "effect"

/** Writes a backup of the running node to `file`, and returns the backup's header. */
export const writeBackup = Effect.fnUntraced(function* (file: string) {
  const { bytes, header } = yield* RaftNode.use((node) => node.backup)
  fs.writeFileSync(file, Bytes.concat(yield* Stream.runCollect(bytes)))
  return header
}, Effect.scoped)

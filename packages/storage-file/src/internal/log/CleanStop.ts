/**
 * The record of a _clean stop_: how far the log reached when it was last closed in an orderly way.
 *
 * Fsynced sectors at the end of the log can later read as zeros, for example after a repair of the file
 * system. They then look like unwritten space or a torn write (see `TornWrite`), and nothing in the log shows
 * that acknowledged records are gone. So the record is kept outside the log, as a field of the identity file.
 * A store whose log ends earlier refuses to open, except for a forced recovery.
 *
 * The log's records are numbered consecutively, so the record stays true while the log grows. The next change
 * of the identity drops it, which is also how a forced recovery accepts the loss.
 */
import { join } from "node:path"
import type { StoredIdentity } from "@effect-raft/core/Identity"
import { DamagedStore } from "@effect-raft/core/RaftStorage"
import * as Effect from "effect/Effect"
import type { LogDirectory, ReadableDirectory } from "../fs/LogFileSystem.ts"
import * as StoreDirectory from "../fs/StoreDirectory.ts"
import type { RecoveredLog } from "./Recovery.ts"
import * as SectorFormat from "./SectorFormat.ts"
import * as SegmentHeader from "./SegmentHeader.ts"

/** The contents of an identity file, with the record apart from the node's own fields. */
interface IdentityFile {
  readonly identity: StoredIdentity | undefined
  /** The sequence number that the log's next record had at the clean stop; 0 if none is recorded. */
  readonly closedSequence: number
}

export const split = (stored: StoredIdentity | undefined): IdentityFile => {
  if (stored === undefined) return { identity: undefined, closedSequence: 0 }
  const { closedSequence, ...identity } = stored
  return { identity, closedSequence: typeof closedSequence === "number" ? closedSequence : 0 }
}

/**
 * Records a clean stop, at which all records before `nextSequence` are durable. It never lowers an earlier
 * record, or a forced recovery that is refused would accept the loss all the same. A failure is only logged,
 * because the log itself is complete.
 */
export const record = Effect.fnUntraced(
  function* (directory: LogDirectory, nextSequence: number) {
    const { closedSequence, identity } = split(yield* StoreDirectory.read(directory))
    if (identity !== undefined && nextSequence > closedSequence)
      yield* StoreDirectory.write(directory, { ...identity, closedSequence: nextSequence })
  },
  Effect.catch((error) => Effect.logWarning("The end of the log could not be recorded", error))
)

/** Returns an error if the log has lost records since its clean stop. */
export const findLostEnd = (
  { path }: ReadableDirectory,
  { logicalOffset, nextSequence, segment }: RecoveredLog,
  closedSequence: number
): DamagedStore | undefined => {
  if (nextSequence >= closedSequence) return undefined
  return new DamagedStore({
    location: join(path, SegmentHeader.nameOf(segment.number)),
    offset: SectorFormat.offsetOf(logicalOffset),
    detail:
      "the log ends here, but it was longer when the node last stopped, so acknowledged writes may be lost. " +
      "If no other node, archive or backup has them, `effect-raft recover` continues without them"
  })
}

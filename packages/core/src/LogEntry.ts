/**
 * The contents of a Raft log: indexes, terms, entries, and the metadata of a snapshot (paper, sections 5.3
 * and 7).
 *
 * Entries travel in blocks, which the leader encodes once. A storage adapter writes `block.bytes` as they
 * are, and reads them back with {@link decodeBlock}.
 *
 * @since 0.1.0
 */
export {
  decodeBlock,
  dropBefore,
  encodeBlock,
  type EntryBlock,
  type EntryId,
  lastIndex,
  type LogEntry,
  MalformedBlock
} from "./internal/raft/model/LogEntry.ts"
export { LogIndex } from "./internal/raft/model/LogIndex.ts"
export { SnapshotMeta } from "./internal/raft/model/Snapshot.ts"
export { Term } from "./internal/raft/model/Term.ts"

/**
 * Bugs in the write-ahead log and its snapshots: what is fsynced, when and in which order, and what is
 * believed of it when it is read back. They are hunted on the log itself, in files that forget and tear.
 */
import * as Aims from "./Aims.ts"
import type { Bug } from "./Bug.ts"

const inFiles = (bugs: ReadonlyArray<Omit<Bug, "package">>): ReadonlyArray<Bug> =>
  bugs.map((bug) => ({ ...bug, package: "storage-file" }))

export const storageBugs: ReadonlyArray<Bug> = inFiles([
  {
    name: "a write is acknowledged without an fsync",
    claim: "a write is durable after the fsync of its file (docs/decisions/log-on-disk.md)",
    file: "log/OpenLog.ts",
    find: "Effect.map(log.file.sync, () => {",
    replace: "Effect.map(Effect.void, () => {"
  },
  {
    name: "a failed fsync is tried again",
    seed: 2,
    claim:
      "after an fsync that failed the kernel takes pages for clean that the disk does not have (docs/decisions/log-on-disk.md)",
    file: "log/OpenLog.ts",
    find: "Effect.map(log.file.sync, () => {",
    replace: "Effect.map(Effect.retry(log.file.sync, { times: 1 }), () => {"
  },
  {
    name: "what was read back is relied on without being written once more",
    seed: 2,
    claim: "what a start reads may be in the page cache only (docs/decisions/log-on-disk.md)",
    file: "log/WriteAheadLog.ts",
    find: "  if (lastWrite !== undefined) yield* OpenLog.writeAt(log, [lastWrite], position - lastWrite.byteLength)\n  yield* log.file.sync\n",
    replace: ""
  },
  {
    name: "what a write that was cut short has left is not cleared away",
    test: "storage-file/test/log/torn-tail",
    claim: "behind the last record a log is empty (docs/decisions/log-on-disk.md)",
    file: "log/WriteAheadLog.ts",
    find: "  if (tornBytes > 0) yield* log.file.write([new Uint8Array(tornBytes)], offset)\n",
    replace: "",
    unseen: "a longer write has to be cut short, a shorter one to come, and the power to go before the next"
  },
  {
    name: "a segment gets its name and the directory is not fsynced",
    seed: 30,
    claim: "a name is durable after the fsync of its directory (docs/decisions/log-on-disk.md)",
    file: "log/SegmentFiles.ts",
    find: "SegmentHeader.nameOf(number))\n  yield* directory.sync\n",
    replace: "SegmentHeader.nameOf(number))\n",
    aim: Aims.all(Aims.powerCuts, Aims.busy)
  },
  {
    name: "a segment gets its name before its beginning is fsynced",
    claim: "a segment that has its name is whole (docs/decisions/log-on-disk.md)",
    file: "log/SegmentFiles.ts",
    find: "  yield* file.write(start, 0)\n  yield* file.sync\n",
    replace: "  yield* file.write(start, 0)\n"
  },
  {
    name: "a segment is written over before its old name is gone for good",
    test: "storage-file/test/log/retired-segments",
    claim:
      "under its old name a file is never read with what it holds in its next life (docs/decisions/log-on-disk.md)",
    file: "log/RetainedSegments.ts",
    find: "  yield* directory.sync\n",
    replace: "",
    unseen:
      "between the first byte of a next life and its name there are two fsyncs; retired-segments.test.ts looks at the order"
  },
  {
    name: "a recycled segment keeps its previous marks",
    claim:
      "what a previous segment has left is not taken for what was written since (docs/decisions/log-on-disk.md)",
    file: "log/Record.ts",
    find: "return previous !== undefined && isNearMark(salt, previous) ? ~salt >>> 0 : salt",
    replace: "return previous ?? salt",
    aim: Aims.reusing
  },
  {
    name: "the stamp of a previous segment is taken for the current one's",
    seed: 2,
    claim: "a write that was cut short is told from damage (docs/decisions/log-on-disk.md)",
    file: "log/TornWrite.ts",
    find: "stamps[sector] === stamp",
    replace: "stamps[sector] !== 0",
    aim: Aims.reusing
  },
  {
    name: "a damaged record is cut off",
    test: "storage-file/test/log/damage",
    claim: "what was acknowledged is never thrown away (docs/decisions/log-on-disk.md)",
    file: "log/TornWrite.ts",
    find: "    if (sectorOf(endPosition - 1) > sectorOf(end - 1)) return false\n",
    replace: "    return true\n",
    unseen: "no bit changes in its files; the tests of damage.test.ts change every one"
  },
  {
    name: "a segment is removed though an entry in it is needed",
    seed: 53,
    claim: "only what a snapshot covers may go (paper, 7)",
    file: "log/SegmentRotation.ts",
    find: "maxIndex > extent.base.index)",
    replace: "maxIndex > extent.base.index + 3)",
    aim: Aims.all(Aims.laggards, Aims.busy)
  },
  {
    name: "the first record of a segment forgets the vote",
    seed: 9,
    claim: "votedFor is persistent state (paper, figure 2)",
    file: "log/OpenLog.ts",
    find: "const opening = { hardState: log.hardState, log: log.extent }",
    replace: "const opening = { hardState: { ...log.hardState, votedFor: null }, log: log.extent }"
  },
  {
    name: "a segment is sealed before the next one is begun",
    test: "storage-file/test/log/next-segment",
    claim: "after a seal nothing may be missing (docs/decisions/log-on-disk.md)",
    file: "log/WriteAheadLog.ts",
    find: "Effect.andThen(SegmentRotation.rotate(log, recordBytes), append)",
    replace:
      "Effect.andThen(Effect.andThen(SegmentRotation.rotate(log, recordBytes), SegmentRotation.sealPrevious(log)), append)",
    unseen:
      "a seal and a batch take equally long there, and end together; crash-points.slow.test.ts cuts the power between them"
  },
  {
    name: "a first record that was damaged is taken for a segment that was not begun",
    test: "storage-file/test/log/next-segment",
    claim: "what was acknowledged is never thrown away (docs/decisions/log-on-disk.md)",
    file: "log/Recovery.ts",
    find: '  if (tail._tag === "Damaged") return yield* openingIncomplete(segment)\n',
    replace: '  if (tail._tag === "Damaged") return { number: header.number, tornBytes: 0 }\n',
    unseen: "no bit changes in its files; next-segment.test.ts changes every one"
  },
  {
    name: "a torn tail is taken for a record",
    seed: 93,
    claim: "a record counts when its checksum does (docs/decisions/log-on-disk.md)",
    file: "log/SegmentReader.ts",
    find: "!Record.isBodyIntact(view, at, header, segmentMarks)",
    replace: "false"
  },
  {
    name: "entries that were cut off come back when the log is read",
    seed: 57,
    claim: "an existing entry that conflicts is deleted with all that follow it (paper, 5.3)",
    file: "log/Recovery.ts",
    find: "  applyBatch(state, batch)\n",
    replace: "  const { truncateFrom: _ignored, ...rest } = batch\n  applyBatch(state, rest)\n"
  },
  {
    name: "a truncated entry is sent from an old segment",
    claim: "an existing entry that conflicts is deleted with all that follow it (paper, 5.3)",
    file: "log/Slices.ts",
    find: ") truncateBlocks(blocks, batch.truncateFrom)",
    replace: " && blocks.length > 0) break",
    aim: Aims.paging
  },
  {
    name: "an entry is sent from an old segment although a later segment truncates it",
    test: "storage-file/test/log/slices.slow",
    title: "readable in files",
    claim: "an existing entry that conflicts is deleted with all that follow it (paper, 5.3)",
    file: "log/Slices.ts",
    find: "  truncateBlocks(blocks, LogIndex.LogIndex.make(lastIndex + 1))\n",
    replace: "",
    unseen: "its truncations are short, and rarely cross the end of a segment"
  },
  {
    name: "an old segment is sent up to its damage, which may hide a truncation",
    test: "storage-file/test/log/retained-segments",
    claim: "a damaged old segment means a snapshot, never a wrong entry (docs/decisions/catching-up.md)",
    file: "log/Slices.ts",
    find: "if (found.end !== end)",
    replace: "if (found.end === start)",
    unseen: "no bit changes in its files"
  },
  {
    name: "entries below the snapshot come back when the log is read",
    seed: 23,
    claim: "a log begins after what its snapshot covers (paper, 7)",
    file: "log/Recovery.ts",
    find: "  replay.base = RaftStorage.extentAfter(log, batch).base\n",
    replace: ""
  },
  {
    name: "term and vote that come with entries are not written",
    seed: 39,
    claim: "currentTerm and votedFor are persistent state (paper, figure 2)",
    file: "log/Record.ts",
    find: "(batch.hardState === undefined ? 0 : flag.hardState) |",
    replace: "(batch.hardState === undefined || batch.blocks.length > 0 ? 0 : flag.hardState) |"
  },
  {
    name: "a snapshot gets its name before it is fsynced",
    seed: 18,
    claim: "a snapshot that has its name is whole (docs/decisions/log-on-disk.md)",
    file: "snapshots/SnapshotPart.ts",
    find: "  yield* part.file.sync\n  return size\n",
    replace: "  return size\n"
  },
  {
    name: "a snapshot gets its name and the directory is not fsynced",
    seed: 4,
    claim: "a name is durable after the fsync of its directory (docs/decisions/log-on-disk.md)",
    file: "snapshots/Snapshots.ts",
    find: "  yield* directory.sync\n  store.newest = newest\n",
    replace: "  store.newest = newest\n",
    aim: Aims.all(Aims.powerCuts, Aims.busy, Aims.compacting)
  },
  {
    name: "an older snapshot takes the place of a newer one",
    test: "storage-file/test/file-storage.slow",
    claim: "an old snapshot never removes what is newer (paper, 7)",
    file: "snapshots/Snapshots.ts",
    find: "if (newest !== undefined && header.meta.lastIndex < newest.snapshot.header.meta.lastIndex) {",
    replace: "if (newest !== undefined && header.meta.lastIndex < 0) {",
    unseen: "the rules never ask for it"
  },
  {
    name: "a snapshot is looked up while it gets its name",
    test: "storage-file/test/snapshots/snapshot-readers.slow",
    claim: "a reader has the previous snapshot or the new one, whole (docs/decisions/log-on-disk.md)",
    file: "snapshots/Snapshots.ts",
    find: "store.namesLock.withPermit(openNewest)",
    replace: "openNewest",
    unseen: "files in memory are opened and renamed at once; the tests of readers on real files see it"
  }
])

/**
 * Decides the _verdict_ with which the report of `Inspect` ends: what a node would do if it started on a data
 * directory. It reads nothing itself.
 *
 * A _problem_ is a reason for which a node would refuse a file, such as damage. A torn write is one that a
 * crash has left incomplete. It is no problem, because a starting node removes it.
 */
import { join } from "node:path"
import type { StoredIdentity } from "@effect-raft/core/Identity"
import * as RaftStorage from "@effect-raft/core/RaftStorage"
import type { StoreOwner } from "@effect-raft/core/RaftStorage"
import { damageAdvice, isDatabaseFile, isUsed, judgeSnapshot } from "@effect-raft/core/unstable"
import type { ReadableDirectory } from "../fs/LogFileSystem.ts"
import * as StoreDirectory from "../fs/StoreDirectory.ts"
import * as CleanStop from "../log/CleanStop.ts"
import type * as Recovery from "../log/Recovery.ts"
import * as SectorFormat from "../log/SectorFormat.ts"
import * as SegmentHeader from "../log/SegmentHeader.ts"
import type { Problem, Scan } from "./FileScans.ts"
import type { SnapshotReport, Verdict } from "./InspectionReport.ts"

/** What was read, or the problem that prevented it. Both are `undefined` if there was nothing to read. */
export interface Finding<A> {
  readonly found: A | undefined
  readonly problem: Problem | undefined
}

/** What the inspection has read. */
export interface Findings {
  /** The names of all files in the directory. */
  readonly names: ReadonlyArray<string>
  readonly owner: StoreOwner | null
  readonly log: Finding<Recovery.RecoveredLog>
  readonly identity: Finding<StoredIdentity>
  readonly newestSnapshot: Scan<SnapshotReport> | undefined
}

/**
 * Predicts what a node would do if it started on this directory. Of several problems, only the first is
 * reported. Older snapshots and unfinished ones do not affect the verdict.
 */
export const judge = (directory: ReadableDirectory, findings: Findings): Verdict => {
  const { identity, log, names, newestSnapshot } = findings
  const problem = newestSnapshot?.problem ?? identity.problem ?? log.problem
  if (problem !== undefined) return toVerdict(problem)
  if (log.found === undefined) {
    const lostLog = StoreDirectory.lostLogIn(directory.path, names)
    return lostLog === undefined ? { _tag: "Empty" } : toVerdict(lostLog)
  }
  const lostEnd = CleanStop.findLostEnd(directory, log.found, CleanStop.split(identity.found).closedSequence)
  if (lostEnd !== undefined) return toVerdict(lostEnd)
  return findMismatch(directory, log.found.state, findings) ?? judgeTail(directory, log.found)
}

/**
 * Checks how the log, the identity and the newest snapshot fit together, when each of them is readable on its
 * own. `state` is that of the log. Returns `undefined` if they fit.
 */
const findMismatch = (
  directory: ReadableDirectory,
  state: RaftStorage.StoredState,
  { identity, names, newestSnapshot, owner }: Findings
): Verdict | undefined => {
  const snapshotMeta = newestSnapshot?.report.meta ?? undefined
  if (identity.found === undefined && isUsed(state))
    return damaged(
      join(directory.path, StoreDirectory.identityFileName),
      "the file is missing, but there is a log"
    )

  if (
    owner !== null &&
    newestSnapshot?.owner != null &&
    !StoreDirectory.isSameOwner(owner, newestSnapshot.owner)
  )
    return damaged(
      join(directory.path, newestSnapshot.report.name),
      `the snapshot belongs to ${StoreDirectory.describe(newestSnapshot.owner)}, but the log to ${StoreDirectory.describe(owner)}`
    )

  // The snapshot must cover all entries before the beginning of the log.
  const gapDetail = RaftStorage.validateBase({ base: state.base, blocks: [] }, snapshotMeta)
  if (gapDetail !== undefined) return damaged(directory.path, gapDetail)

  // A snapshot with `ownFileBytes` is a mark, which leaves out the state that is kept in files of its own.
  // With state machines, these are database files in this directory. A node without state machines has the
  // user's storage engine, whose files may be anywhere.
  const isMark = snapshotMeta?.ownFileBytes !== undefined
  const hasMachines = identity.found?.machines?.length !== 0
  if (isMark && hasMachines && !names.some(isDatabaseFile))
    return damaged(directory.path, "the state is a database, but its files (state.N.db*) are missing")

  if (newestSnapshot !== undefined && judgeSnapshot(identity.found, snapshotMeta?.lastIndex) === "Rejected")
    return damaged(
      join(directory.path, newestSnapshot.report.name),
      "the node's start check has rejected this snapshot, because other nodes had a different state"
    )
  return undefined
}

/** The verdict on an intact store, which depends on whether its log ends with a torn write. */
const judgeTail = (
  directory: ReadableDirectory,
  { ahead, logicalOffset, segment, tornBytes }: Recovery.RecoveredLog
): Verdict => {
  const pathOf = (number: number) => join(directory.path, SegmentHeader.nameOf(number))
  // `ahead` is the next segment, if it was created in advance and has no complete record. A torn write in it
  // begins right after its header.
  if (ahead !== undefined && ahead.tornBytes > 0) {
    const offset = SegmentHeader.headerBytes
    return { _tag: "TornTail", file: pathOf(ahead.number), offset, bytes: ahead.tornBytes }
  }
  if (tornBytes === 0) return { _tag: "Sound" }
  const offset = SectorFormat.offsetOf(logicalOffset)
  return { _tag: "TornTail", file: pathOf(segment.number), offset, bytes: tornBytes }
}

export const toVerdict = (problem: Problem): Verdict => {
  const file = problem.location
  if (problem._tag === "UnsupportedFormat")
    return { _tag: "UnsupportedFormat", file, found: problem.found, supported: problem.supported }
  return problem._tag === "DamagedStore"
    ? damaged(file, problem.detail, problem.offset)
    : damaged(file, problem.message)
}

const damaged = (file: string, detail: string, offset = 0): Verdict => ({
  _tag: "Damaged",
  file,
  offset,
  detail,
  advice: damageAdvice
})

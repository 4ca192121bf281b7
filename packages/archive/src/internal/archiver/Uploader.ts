/**
 * What a leader does during its term: it uploads segments and backups, and deletes what has expired.
 *
 * It uploads only applied entries, under keys that name them, and overwrites nothing. So it needs no fencing:
 * a deposed leader or a repeated request adds at most an object that overlaps with another.
 *
 * A leader that finds a fork when its term begins writes only a marker, because it is probably the copy. One
 * that finds it later continues with its segments, so that its branch has all writes, but takes no backup and
 * deletes nothing. While the marker exists, no other leader deletes anything either.
 */
import * as Clock from "effect/Clock"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import * as Semaphore from "effect/Semaphore"
import * as Stream from "effect/Stream"
import type * as Catalog from "../Catalog.ts"
import * as Keys from "../Keys.ts"
import * as Listing from "../Listing.ts"
import * as Segment from "../Segment.ts"
import * as Inspection from "./Inspection.ts"
import { ForkMarked, type Problems } from "./Problems.ts"
import * as Retention from "./Retention.ts"

export interface Parts extends Inspection.Parts {
  readonly problems: Problems
  readonly isNewCluster: boolean
  readonly settings: Retention.Limits & { readonly intervalMillis: number }
}

const maxSegmentBytes = 4 * 1024 * 1024
/** Entries that are no writes wait for the next write, but must not fall out of the tail. */
const maxWaitingEntries = 10_000
/** A listing has only compressed sizes. */
const assumedCompression = 4
export const maxBackoffMillis = 2_000
/** Each attempt at a backup may copy a database. */
const maxBackupBackoffMillis = 300_000
/**
 * The pause between two checks of the new segments. A large directory is slow to list, and gets a longer one.
 */
const checkPause = { minMillis: 5_000, maxMillis: 300_000, timesDuration: 50 }
/** Without writes, the status would otherwise stay green after the archive has disappeared. */
const idleCheckMillis = 55_000
const maxCheckBackoffMillis = 10_000
/** The voters' clocks are compared in whole seconds, so a smaller offset of the log's time means nothing. */
const toleratedOffsetMillis = 2_000

export type Uploader = Effect.Success<ReturnType<typeof resume>>

/** Reads where the archive ends. The tail must have all entries of earlier terms. */
export const resume = Effect.fnUntraced(function* (parts: Parts) {
  const { history, node, problems, requests, settings, tail } = parts
  const { lastChangeIndex, logMillis } = node["~archive"]
  const machines = node["~machines"].map(({ machine }) => Segment.describeMachine(machine))

  const describeTailEnd = (): Keys.BackupName => ({
    lastIndex: tail.lastIndex,
    lastMillis: logMillis(),
    lastHash: tail.findHash(tail.lastIndex)
  })
  /** The median of the voters' clocks. */
  const readClockMillis = Effect.zipWith(
    node.status,
    Clock.currentTimeMillis,
    ({ health }, millis) => millis - health.clockSkewSeconds * 1000
  )

  const { backups, chain, last } = yield* Inspection.inspectLatest(parts)
  if (last === undefined && !parts.isNewCluster)
    yield* Effect.logWarning(
      "The archive has no backup of this cluster, so its history starts now. That is expected after a restore, a recovery or a change of the URL. Otherwise check its URL and that its share is mounted"
    )
  let newest = backups.at(-1)
  /** The last entry that was uploaded or skipped. */
  let end: Keys.BackupName = last ?? describeTailEnd()
  /** The segments after the newest backup. */
  let replay = chain.map(({ lastIndex, sizeBytes }) => ({ lastIndex, bytes: sizeBytes * assumedCompression }))
  /**
   * Set while entries up to `index` are missing, so that later segments are of no use without a new backup.
   */
  let gap =
    newest === undefined
      ? { index: end.lastIndex, sinceMillis: tail.findWriteMillis(0) ?? logMillis() }
      : undefined
  /** The time of the first write after `end`. It is kept, because that entry may fall out of the tail. */
  let writeMillis: number | undefined
  let digestIndex = end.lastIndex
  /** The segments up to here were seen in a listing. */
  let checkedIndex = end.lastIndex
  /** Since when a change of the machines has waited for its backup. */
  let changeMillis: number | undefined
  const needsCheck = yield* Latch.make(false)
  const mayNeedBackup = yield* Latch.make(true)
  const uploading = yield* Semaphore.make(1)

  const findWriteMillis = () =>
    (writeMillis ??= tail.reaches(end.lastIndex) ? tail.findWriteMillis(end.lastIndex) : end.lastMillis)

  /**
   * The running release may be unable to replay the entries before a change of the machines, so each change
   * needs a backup. Both indexes are stored, so the next leader knows it too.
   *
   * A member with a wrong state counts as a change, because the newest backup may be a copy of that state.
   */
  const findChangeMillis = () =>
    (changeMillis =
      Math.max(lastChangeIndex(), tail.outvotedIndex) > (newest?.lastIndex ?? 0)
        ? (changeMillis ?? logMillis())
        : undefined)

  /** Since when the latest state has needed a new backup to be restored. */
  const findBackupNeededMillis = () => gap?.sinceMillis ?? findChangeMillis()

  const advanceTo = (name: Keys.BackupName): void => {
    end = name
    writeMillis = undefined
    needsCheck.openUnsafe()
    mayNeedBackup.openUnsafe()
  }

  const skipCompacted = Effect.suspend(() => {
    const message = `The log after index ${end.lastIndex} was compacted before it was archived. The archive has a gap until the next backup`
    const isNew = gap === undefined
    gap = { index: tail.lastIndex, sinceMillis: gap?.sinceMillis ?? findWriteMillis()! }
    advanceTo(describeTailEnd())
    return isNew ? Effect.logWarning(message) : Effect.void
  })

  const uploadSegment = Effect.gen(function* () {
    const blocks = tail.read(end.lastIndex, maxSegmentBytes)
    const offsetMillis = Math.round(logMillis() - (yield* readClockMillis))
    const aheadMillis = Math.abs(offsetMillis) > toleratedOffsetMillis ? offsetMillis : 0
    const contents = { blocks, previousHash: end.lastHash, aheadMillis }
    const name = Segment.toName(contents)
    const digests = tail.digests.filter(({ index }) => index > digestIndex && index <= name.lastIndex)
    yield* requests.put(
      Keys.toSegmentKey(history, name),
      yield* Segment.encodeInBackground({ ...contents, digests, machines })
    )
    digestIndex = digests.at(-1)?.index ?? digestIndex
    replay.push({
      lastIndex: name.lastIndex,
      bytes: blocks.reduce((sum, { bytes }) => sum + bytes.byteLength, 0)
    })
    // Bounds the list while backups fail. One is due at this length anyway.
    if (replay.length > settings.backupAfterSegments) replay.shift()
    advanceTo(name)
  })

  /** Uploads everything that is applied now. */
  const flush = Effect.gen(function* () {
    const { lastIndex } = tail
    while (end.lastIndex < lastIndex) yield* tail.reaches(end.lastIndex) ? uploadSegment : skipCompacted
  }).pipe(Semaphore.withPermit(uploading))

  const uploadBackup = Effect.gen(function* () {
    const { bytes, header } = yield* node.backup
    const { lastIndex, lastTimestampMillis: lastMillis } = header.snapshot
    const name = { lastIndex, lastMillis, lastHash: tail.findHash(lastIndex) }
    // The next leader continues after the newest backup, and would leave out the entries that are missing
    // before it.
    yield* flush
    const key = Keys.toBackupKey(history, name)
    newest = { ...name, key, sizeBytes: yield* requests.putStream(key, bytes) }
    replay = replay.filter((segment) => segment.lastIndex > lastIndex)
    changeMillis = undefined
    if (gap !== undefined && gap.index <= name.lastIndex) gap = undefined
    yield* Effect.logInfo(`Archived a backup of ${newest.sizeBytes} bytes at index ${name.lastIndex}`)
  }).pipe(Effect.scoped)

  const isBackupDue = (): boolean => {
    if (newest === undefined || findBackupNeededMillis() !== undefined) return true
    const bytes = replay.reduce((sum, segment) => sum + segment.bytes, 0)
    return Retention.isBackupDue(newest, { segments: replay.length, bytes }, settings, logMillis())
  }

  /**
   * Fails at a fork, and asks for a backup if the latest state cannot be restored. Returns the backups if it
   * can.
   */
  const checkLatest = Effect.gen(function* () {
    const expectedIndex = gap === undefined ? end.lastIndex : 0
    const { backups: listed, last: found } = yield* Inspection.inspectLatest(parts)
    if ((found?.lastIndex ?? 0) >= expectedIndex) return listed
    gap ??= { index: expectedIndex, sinceMillis: (found ?? newest ?? end).lastMillis }
    yield* mayNeedBackup.open
    yield* Effect.logWarning(
      `An object that index ${expectedIndex} needs has disappeared from the archive. The archive has a gap until the next backup`
    )
    // The marker may be gone too, and the followers would report that they have a different store.
    yield* requests.put(Keys.toMarkerKey(history, node.nodeId), new Uint8Array(1))
    return undefined
  })

  const checkNewSegments = Effect.gen(function* () {
    const { lastIndex } = end
    // New segments can be complete in an archive that was emptied before them.
    const hasBackup = (yield* Inspection.listBackups(parts)).some(({ key }) => key === newest?.key)
    if (!hasBackup || (yield* Inspection.inspectAfter(parts, checkedIndex)) < lastIndex) yield* checkLatest
    checkedIndex = lastIndex
  })

  const retentionIntervalMillis = Retention.toIntervalMillis(settings.retentionMillis)
  let expiredIndex = 0
  const deleteExpired = Effect.gen(function* () {
    const listed = yield* checkLatest
    if (listed === undefined) return
    // A copy that is far ahead sees no fork at its own end, and would delete the real cluster's backups.
    const forkKey = Keys.toForkKey(history)
    if (yield* requests.has(forkKey)) return yield* new ForkMarked({ key: forkKey })
    // One clock that is ahead must not delete anything, so this takes the voters' median, unless the log's
    // time is earlier.
    const nowMillis = Math.min(logMillis(), yield* readClockMillis)
    const oldestMillis = nowMillis - settings.retentionMillis - retentionIntervalMillis
    const baseIndex = Retention.findBase({ backups: listed }, oldestMillis)?.lastIndex ?? 0
    if (baseIndex <= expiredIndex) return
    const findExpired = (segments: Catalog.History["segments"]) =>
      Retention.findExpired({ name: history, backups: listed, segments }, oldestMillis)
    for (const { key } of findExpired([]).backups) yield* requests.delete(key)
    // Each page is deleted before the next one is listed, so a backlog of any size shrinks from the start.
    yield* Stream.runForEachArray(
      Listing.listSegments(requests, history, { from: 0, to: baseIndex }),
      (page) =>
        Effect.forEach(findExpired(page).segments, ({ key }) => requests.delete(key), {
          concurrency: 2,
          discard: true
        })
    )
    expiredIndex = baseIndex
  })

  const nextSegments = Effect.gen(function* () {
    tail.grown.closeUnsafe()
    if (findChangeMillis() !== undefined) mayNeedBackup.openUnsafe()
    const oldestMillis = findWriteMillis()
    if (oldestMillis === undefined && tail.lastIndex - end.lastIndex < maxWaitingEntries)
      return yield* Effect.andThen(tail.grown.await, Effect.sleep(settings.intervalMillis))
    yield* Effect.sleep(Math.max(0, (oldestMillis ?? 0) + settings.intervalMillis - logMillis()))
    yield* problems.retry("write a segment", flush, maxBackoffMillis)
  })

  const nextBackup = Effect.gen(function* () {
    yield* mayNeedBackup.await
    mayNeedBackup.closeUnsafe()
    if (!isBackupDue()) return
    // No state is copied while the archive is gone or has a fork.
    const awaitStore = problems.retry("list the backups", checkLatest, maxBackoffMillis)
    yield* problems.retry("write a backup", Effect.andThen(awaitStore, uploadBackup), maxBackupBackoffMillis)
  })

  const nextCheck = Effect.gen(function* () {
    yield* Effect.timeoutOption(needsCheck.await, idleCheckMillis)
    needsCheck.closeUnsafe()
    const [duration] = yield* problems.retry(
      "check the new segments",
      Effect.timed(checkNewSegments),
      maxCheckBackoffMillis
    )
    const { maxMillis, minMillis, timesDuration } = checkPause
    yield* Effect.sleep(Math.min(maxMillis, Math.max(minMillis, timesDuration * Duration.toMillis(duration))))
  })

  // A machine that has just booted may have a wrong clock, and a single node has no other to compare it with.
  const clockDelayMillis = retentionIntervalMillis / 6
  const nextRetention = Effect.gen(function* () {
    yield* Effect.sleep(clockDelayMillis)
    yield* problems.retry(
      "apply the retention policy",
      // Backups that become due with time must not wait for a retention that is paused.
      Effect.ensuring(deleteExpired, mayNeedBackup.open),
      Math.min(60_000, retentionIntervalMillis)
    )
    yield* Effect.sleep(retentionIntervalMillis - clockDelayMillis)
  })

  return {
    run: Effect.forEach(
      [nextSegments, nextBackup, nextCheck, nextRetention],
      (step) => Effect.forever(step),
      {
        concurrency: "unbounded"
      }
    ),
    /** Makes everything that is applied restorable, after `run` has ended. */
    finish: Effect.flatMap(flush, () =>
      findBackupNeededMillis() === undefined ? Effect.void : Effect.andThen(checkLatest, uploadBackup)
    ),
    /** The time of the oldest write that cannot be restored yet. */
    findOldestMillis: (): number | undefined => {
      const times = [findBackupNeededMillis(), findWriteMillis()].filter((millis) => millis !== undefined)
      return times.length === 0 ? undefined : Math.min(...times)
    }
  }
})

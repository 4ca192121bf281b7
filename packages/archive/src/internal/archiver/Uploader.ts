/**
 * What a leader does during its term: it uploads segments and backups, and deletes what has expired.
 *
 * It uploads only applied entries, under keys that name them, and overwrites nothing. So it needs no fencing: a deposed leader
 * or a repeated request adds at most an object that overlaps with another.
 */
import type { RaftNode } from "@effect-raft/core/RaftNode"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import * as Semaphore from "effect/Semaphore"
import { ObjectStoreError } from "../../ObjectStore.ts"
import * as Catalog from "../Catalog.ts"
import * as Keys from "../Keys.ts"
import * as Segment from "../Segment.ts"
import type { Problems } from "./Problems.ts"
import type { Requests } from "./Requests.ts"
import * as Retention from "./Retention.ts"
import type { Tail } from "./Tail.ts"

export interface Parts {
  readonly node: RaftNode["Service"]
  readonly history: string
  readonly tail: Tail
  readonly requests: Requests
  readonly problems: Problems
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

export type Uploader = Effect.Success<ReturnType<typeof resume>>

const toHistory = (name: string, objects: ReadonlyArray<Catalog.Listed>): Catalog.History =>
  Catalog.toHistories(objects)[0] ?? { name, backups: [], segments: [] }

const listBackups = ({ history, requests }: Parts) =>
  Effect.map(requests.list(`${history}/backups/`), (objects) => toHistory(history, objects).backups)

/** The segments that begin from `from` to `to`. A week has too many to list all of them. */
const listSegments = ({ history, requests }: Parts, from: number, to: number) =>
  Effect.map(
    requests.listRange(`${history}/segments/`, {
      after: Keys.toSegmentPrefix(history, from),
      before: Keys.toSegmentPrefix(history, to + 1)
    }),
    (objects) => toHistory(history, objects)
  )

/** The backups, the segments that continue the newest one, and the last of these objects. */
const listLatest = Effect.fnUntraced(function* (parts: Parts) {
  const backups = yield* listBackups(parts)
  const newest = backups.at(-1)
  // The segment that continues the newest backup may begin before it.
  const chain =
    newest === undefined
      ? []
      : Catalog.findChain(
          yield* listSegments(parts, backups.at(-2)?.lastIndex ?? 0, parts.tail.lastIndex),
          newest.lastIndex
        )
  return { backups, chain, last: chain.at(-1) ?? newest }
})

/** Reads where the archive ends. The tail must have all entries of earlier terms. */
export const resume = Effect.fnUntraced(function* (parts: Parts) {
  const { history, node, problems, requests, settings, tail } = parts
  const { logMillis } = node["~archive"]
  const machines = node["~machines"].map(({ machine: { kind, name } }) => ({ name, kind }))

  const { backups, chain, last } = yield* listLatest(parts)
  // Copied disks keep the cluster's id. An export would join the two logs to a state that never existed.
  if (last !== undefined && tail.contradicts(last))
    return yield* new ObjectStoreError({
      reason: "Misconfigured",
      message: `${last.key} is not from this cluster's log, so the data directories were copied or rolled back. Give this cluster another archive URL`
    })
  let newest = backups.at(-1)
  /** The last entry that was uploaded or skipped. */
  let end: Keys.BackupName = last ?? { lastIndex: tail.lastIndex, lastMillis: logMillis() }
  /** The segments after the newest backup. */
  let replay = chain.map(({ lastIndex, sizeBytes }) => ({ lastIndex, bytes: sizeBytes * assumedCompression }))
  /** Set while entries up to `index` are missing, so that later segments are of no use without a new backup. */
  let gap =
    newest === undefined
      ? { index: end.lastIndex, sinceMillis: tail.findWriteMillis(0) ?? logMillis() }
      : undefined
  /** The time of the first write after `end`. It is kept, because that entry may fall out of the tail. */
  let writeMillis: number | undefined
  let digestIndex = end.lastIndex
  const mayNeedBackup = yield* Latch.make(true)
  const uploading = yield* Semaphore.make(1)

  const findWriteMillis = () =>
    (writeMillis ??= tail.reaches(end.lastIndex) ? tail.findWriteMillis(end.lastIndex) : end.lastMillis)

  const advanceTo = (name: Keys.BackupName): void => {
    end = name
    writeMillis = undefined
    mayNeedBackup.openUnsafe()
  }

  const skipCompacted = Effect.suspend(() => {
    const message = `The log after index ${end.lastIndex} was compacted before it was archived. The archive has a gap until the next backup`
    const isNew = gap === undefined
    gap = { index: tail.lastIndex, sinceMillis: gap?.sinceMillis ?? findWriteMillis()! }
    advanceTo({ lastIndex: tail.lastIndex, lastMillis: logMillis() })
    return isNew ? Effect.logWarning(message) : Effect.void
  })

  const uploadSegment = Effect.gen(function* () {
    const blocks = tail.read(end.lastIndex, maxSegmentBytes)
    const name = Segment.toName({ blocks })
    const digests = tail.digests.filter(({ index }) => index > digestIndex && index <= name.lastIndex)
    yield* requests.put(
      Keys.toSegmentKey(history, name),
      yield* Segment.encodeInBackground({ blocks, digests, machines })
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
    // The next leader continues after the newest backup, and would leave out the entries that are missing before it.
    yield* flush
    const name = { lastIndex: header.snapshot.lastIndex, lastMillis: header.snapshot.lastTimestampMillis }
    const key = Keys.toBackupKey(history, name)
    newest = { ...name, key, sizeBytes: yield* requests.putStream(key, bytes) }
    replay = replay.filter(({ lastIndex }) => lastIndex > name.lastIndex)
    if (gap !== undefined && gap.index <= name.lastIndex) gap = undefined
    yield* Effect.logInfo(`Archived a backup of ${newest.sizeBytes} bytes at index ${name.lastIndex}`)
  }).pipe(Effect.scoped)

  const isBackupDue = (): boolean => {
    if (newest === undefined || gap !== undefined) return true
    const bytes = replay.reduce((sum, segment) => sum + segment.bytes, 0)
    return Retention.isBackupDue(newest, { segments: replay.length, bytes }, settings, logMillis())
  }

  const retentionIntervalMillis = Retention.toIntervalMillis(settings.retentionMillis)
  let expiredIndex = 0
  const deleteExpired = Effect.gen(function* () {
    const expectedIndex = gap === undefined ? end.lastIndex : 0
    const { backups: listed, last: found } = yield* listLatest(parts)
    if ((found?.lastIndex ?? 0) < expectedIndex) {
      gap ??= { index: expectedIndex, sinceMillis: (found ?? newest ?? end).lastMillis }
      return yield* Effect.logWarning(
        `An object that index ${expectedIndex} needs has disappeared from the archive, which gets a new backup`
      )
    }
    // One clock that is ahead must not delete anything, so this takes the voters' median, unless the log's time is earlier.
    const { clockSkewSeconds } = (yield* node.status).health
    const nowMillis = Math.min(logMillis(), (yield* Clock.currentTimeMillis) - clockSkewSeconds * 1000)
    const oldestMillis = nowMillis - settings.retentionMillis - retentionIntervalMillis
    const baseIndex = Retention.findBase({ backups: listed }, oldestMillis)?.lastIndex ?? 0
    if (baseIndex <= expiredIndex) return
    const expired = Retention.findExpired(
      { ...(yield* listSegments(parts, 0, baseIndex)), backups: listed },
      oldestMillis
    )
    for (const { key } of expired.backups) yield* requests.delete(key)
    yield* Effect.forEach(expired.segments, ({ key }) => requests.delete(key), {
      concurrency: 2,
      discard: true
    })
    expiredIndex = baseIndex
  })

  const nextSegments = Effect.gen(function* () {
    tail.grown.closeUnsafe()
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
    // No state is copied while the archive is gone.
    const awaitStore = problems.retry("list the backups", listBackups(parts), maxBackoffMillis)
    yield* problems.retry("write a backup", Effect.andThen(awaitStore, uploadBackup), maxBackupBackoffMillis)
  })

  // A machine that has just booted may have a wrong clock, and a single node has no other to compare it with.
  const clockDelayMillis = retentionIntervalMillis / 6
  const nextRetention = Effect.gen(function* () {
    yield* Effect.sleep(clockDelayMillis)
    yield* problems.retry("apply the retention", deleteExpired, Math.min(60_000, retentionIntervalMillis))
    yield* mayNeedBackup.open
    yield* Effect.sleep(retentionIntervalMillis - clockDelayMillis)
  })

  return {
    run: Effect.forEach([nextSegments, nextBackup, nextRetention], (step) => Effect.forever(step), {
      concurrency: "unbounded"
    }),
    /** Makes everything that is applied restorable, after `run` has ended. */
    finish: Effect.flatMap(flush, () => (gap === undefined ? Effect.void : uploadBackup)),
    /** The time of the oldest write that cannot be restored yet. */
    findOldestMillis: (): number | undefined => gap?.sinceMillis ?? findWriteMillis()
  }
})

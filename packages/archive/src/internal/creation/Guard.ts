/**
 * Decides what an empty node does when all bootstrap members are empty. It may create a cluster only if it
 * has seen that the archive has no history under its cluster's name and group, because otherwise the data was
 * lost, and an empty cluster would hide that. With `restore` it never creates an empty cluster: it restores,
 * or waits.
 *
 * A restore waits until its history has stopped growing, because a history that grows belongs to a running
 * cluster. An idle cluster uploads nothing, and so looks like a lost one. It finds the restore's marker
 * instead (see Archiver).
 */
import type { StorageError, StoreOwner } from "@effect-raft/core/RaftStorage"
import type { BackupError } from "@effect-raft/core/Backup"
import { Monotonic } from "@effect-raft/core/unstable"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import * as Requests from "../archiver/Requests.ts"
import * as Catalog from "../Catalog.ts"
import * as Keys from "../Keys.ts"
import { type ArchiveError, formatTime } from "../reading/ArchiveError.ts"
import { toSummary } from "../reading/Histories.ts"
import * as Reader from "../reading/Reader.ts"
import { ObjectStoreError } from "../stores/ObjectStoreError.ts"
import type { ObjectInfo, Service } from "../stores/Service.ts"
import type * as RestoreSetting from "./RestoreSetting.ts"

export type RestoreError = ArchiveError | BackupError | ObjectStoreError | StorageError

export interface Restore {
  readonly setting: RestoreSetting.RestoreSetting
  /** Only the lowest bootstrap member has it. When it has succeeded, the node is about to be closed. */
  readonly run?:
    | ((
        setting: RestoreSetting.RestoreSetting,
        owner: StoreOwner,
        lastIndex: number
      ) => Effect.Effect<void, RestoreError>)
    | undefined
}

/** Anybody may read a status, which gets `reason`. So only the log has the `cause`. */
interface Blocker {
  readonly reason: string
  readonly cause?: string
  /**
   * Passed to the next attempt. A failed listing ends the watch, because a running cluster may be unable to
   * upload then.
   */
  readonly watch?: Watch
}

/** Since when the history to restore has ended at `lastIndex`, by the monotonic clock. */
interface Watch {
  readonly history: string
  readonly lastIndex: number
  readonly sinceMillis: number
  readonly hasGrown: boolean
}

/** The pause between two attempts. A slow listing or replay gets a longer one. */
const pause = { minMillis: 3_000, maxMillis: 300_000, timesDuration: 10 }
/** A blocker that lasts is logged again after so many attempts. */
const attemptsPerWarning = 100

/**
 * How long a history must not grow before it is restored: the time between two segments, and enough for an
 * election and an upload.
 */
export const toQuietMillis = (intervalMillis: number): number => intervalMillis + 10_000

/** The value of `CreationGuard` for the nodes of this archive. */
export const make = (store: Service, restore?: Restore, quietMillis = toQuietMillis(0)) =>
  Effect.fnUntraced(
    function* (owner: StoreOwner, report: (reason: string) => void) {
      const parts = { ...restore, store, quietMillis, owner, report }
      let previous: Blocker | undefined
      for (let attempts = 0; ; attempts++) {
        const [duration, blocker] = yield* Effect.timed(findBlocker(parts, previous?.watch))
        if (blocker === undefined) return
        const { cause, reason } = blocker
        report(cause === undefined ? reason : `${reason}; the node's log has the cause`)
        if (reason !== previous?.reason || attempts % attemptsPerWarning === 0)
          yield* Effect.logWarning(
            `${owner.nodeId} has no data but is not creating a cluster, because ${reason}${cause === undefined ? "" : `: ${cause}`}`
          )
        // The second look at a history is due when it has been quiet for long enough.
        const isNewWatch = blocker.watch !== undefined && blocker.watch !== previous?.watch
        previous = blocker
        const { minMillis, timesDuration } = pause
        const maxMillis = isNewWatch ? Math.max(minMillis, quietMillis) : pause.maxMillis
        yield* Effect.sleep(
          Math.min(maxMillis, Math.max(minMillis, timesDuration * Duration.toMillis(duration)))
        )
      }
    },
    Effect.annotateLogs({ fiber: "archive" })
  )

interface Parts extends Partial<Restore> {
  readonly store: Service
  readonly quietMillis: number
  readonly owner: StoreOwner
  readonly report: (reason: string) => void
}

/**
 * A listing without a history proves nothing by itself, so it must contain a probe that this node has just
 * written. The probe's key sorts after those of all histories, so a listing that was cut short lacks it. It
 * also shows that the node can write.
 */
const readGroup = Effect.fnUntraced(function* (store: Service, owner: StoreOwner, named: string | undefined) {
  const requests = Requests.make(store)
  const prefix = Keys.toHistoryPrefix(owner)
  const probe = `${prefix}probe-${owner.nodeId}`
  const listed = yield* requests.putAndList(probe, new Uint8Array(1), prefix)
  const objects = listed.filter(({ key }) => Keys.isOfGroup(key, owner))
  // A listing of segments that is cut short would look like an earlier end. So it must reach a later key too.
  const message = `The archive ${store.url} has cut a listing short. Check its server, and any proxy in front of it.`
  const list: Service["list"] = (segments, after) =>
    store.list(prefix, after).pipe(
      Stream.concat(Stream.fail(new ObjectStoreError({ reason: "Unavailable", message }))),
      Stream.takeWhile(({ key }) => key.startsWith(segments))
    )
  const restorable = Catalog.toOutlines(objects).filter(({ backups }) => backups.length > 0)
  const histories = yield* Reader.readEnds({ ...store, list }, restorable, named)
  // A probe that was not listed stays, so that the next attempt succeeds on a server whose listings lag
  // behind.
  yield* requests.delete(probe)
  return { histories, objects }
})

const findBlocker = Effect.fnUntraced(
  function* (
    { owner, quietMillis, report, run, setting: restore, store }: Parts,
    previous: Watch | undefined
  ): Effect.fn.Return<Blocker | undefined, RestoreError> {
    const askedMillis = yield* Monotonic.currentMillis
    const { histories, objects } = yield* readGroup(store, owner, restore?.history)
    if (objects.length === 0 && restore === undefined) return undefined

    const advice = yield* advise(store, histories, objects)
    if (restore === undefined) return { reason: `the archive has a history of this cluster. ${advice}` }
    const { history } = restore
    if (isContinued(history, objects))
      return {
        reason: `the restore setting has already been used: the history ${history} was restored before. ${advice}`
      }
    if (!histories.some(({ name }) => name === history))
      return {
        reason: `restore names ${history}, which the archive does not have for the cluster ${owner.clusterName} and the group ${owner.groupId}. ${advice}`
      }

    const lastIndex = Catalog.findLastIndex(histories, history)
    const isWatched = previous?.history === history
    const watch =
      isWatched && previous.lastIndex === lastIndex
        ? previous
        : { history, lastIndex, sinceMillis: yield* Monotonic.currentMillis, hasGrown: isWatched }
    if (Math.max(0, askedMillis - watch.sinceMillis) < quietMillis) {
      const seconds = Math.ceil(quietMillis / 1000)
      const reason = watch.hasGrown
        ? `the history ${history} is still growing, so its cluster is probably running. The restore begins when the history has not grown for ${seconds} seconds. To replace that cluster, stop all its nodes. To make a copy of it, remove restore and the archive's URL, and restore a backup file`
        : `it is checking for ${seconds} seconds that no running cluster is writing to ${history} before the restore begins`
      return { reason, watch }
    }
    if (run === undefined)
      return { reason: `it is waiting for the first bootstrap member to restore ${history}`, watch }
    report(`it is restoring ${history}`)
    return yield* run(restore, owner, lastIndex).pipe(
      Effect.andThen(Effect.never),
      Effect.catch((error) => Effect.succeed({ ...toBlocker(error), watch }))
    )
  },
  Effect.catch((error) => Effect.succeed(toBlocker(error)))
)

const toBlocker = (error: RestoreError): Blocker => {
  const cause = error.message
  if (error._tag === "ObjectStoreError") return { reason: "it cannot use the archive", cause }
  return error._tag === "ArchiveError" && error.nearest !== undefined
    ? { reason: `restore asks for a state that the archive does not have: ${cause}` }
    : { reason: "the restore failed and will be retried", cause }
}

const isContinued = (history: string, objects: ReadonlyArray<ObjectInfo>): boolean => {
  const marker = Keys.toContinuedKey(history)
  return objects.some(({ key }) => key === marker)
}

const describeEarlierRestore = Effect.fnUntraced(function* (store: Service, name: string, lastIndex: number) {
  const text = yield* Stream.mkString(Stream.decodeText(store.get(Keys.toContinuedKey(name))))
  if (!/^\d+$/.test(text)) return "restored before, and may have grown since"
  return lastIndex > Number(text)
    ? "restored before, and has grown since, so it may have writes that the restored cluster lacks"
    : "restored before"
})

/**
 * Names every history, beginning with the one that ends last. It recommends none, because only a person knows
 * which history is the real one: a history that was restored before may be that of production, and its
 * successor that of a drill.
 */
const advise = Effect.fnUntraced(function* (
  store: Service,
  histories: ReadonlyArray<Catalog.Outline>,
  objects: ReadonlyArray<ObjectInfo>
) {
  const choices: Array<string> = []
  const markers = new Set<string>()
  const others = new Set(objects.map(({ key }) => key.slice(0, key.indexOf("/"))))
  for (const { isSpent, name, span } of histories.map(toSummary).toReversed()) {
    if (span === null) continue
    others.delete(Keys.withoutBranch(name))
    if (isSpent) markers.add(Keys.toContinuedKey(name))
    const note = isSpent ? `; ${yield* describeEarlierRestore(store, name, span.lastIndex)}` : ""
    choices.push(`${name} (${formatTime(span.firstMillis)} to ${formatTime(span.lastMillis)}${note})`)
  }
  return [
    "If the nodes had data, check that their volumes are mounted.",
    choices.length === 0
      ? "The archive has nothing to restore; check its URL."
      : `If the data is lost, set restore (--restore, RESTORE) on all nodes to ${choices.join(" or ")}.`,
    ...(markers.size === 0
      ? []
      : [
          `A history can be restored only once. To restore it again, stop the cluster that was restored from it, and delete its marker from the archive: ${[...markers].join(" or ")}.`
        ]),
    ...Array.from(others, (name) => `The history ${name} has no backup, so it cannot be restored.`),
    "To start an empty cluster instead, give the archive a new prefix, and do not set restore"
  ].join(" ")
})

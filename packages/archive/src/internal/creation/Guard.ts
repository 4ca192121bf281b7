/**
 * Decides what an empty node does when all bootstrap members are empty. It may create a cluster only if it has seen that the
 * archive has no history under its cluster's name and group, because otherwise the data was lost, and an empty cluster would
 * hide that. With `restore` it never creates an empty cluster: it restores, or waits.
 */
import type { StorageError, StoreOwner } from "@effect-raft/core/RaftStorage"
import type { InvalidOptions } from "@effect-raft/core/RaftConfig"
import type { BackupError } from "@effect-raft/core/Backup"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Requests from "../archiver/Requests.ts"
import * as Keys from "../Keys.ts"
import { type ArchiveError, formatTime } from "../reading/ArchiveError.ts"
import * as Reader from "../reading/Reader.ts"
import type { ObjectStoreError } from "../stores/ObjectStoreError.ts"
import type { ObjectInfo, Service } from "../stores/Service.ts"
import * as RestoreSetting from "./RestoreSetting.ts"

export type RestoreError = ArchiveError | BackupError | ObjectStoreError | StorageError

export interface Restore {
  readonly read: RestoreSetting.Read
  /** Only the lowest bootstrap member has it. When it has succeeded, the node is about to be closed. */
  readonly run?:
    | ((setting: RestoreSetting.RestoreSetting, owner: StoreOwner) => Effect.Effect<void, RestoreError>)
    | undefined
}

/** Anybody may read a status, which gets `reason`. So only the log has the `cause`. */
interface Obstacle {
  readonly reason: string
  readonly cause?: string
}

/** The pause between two attempts. A large archive is slow to list or to replay, and gets a longer one. */
const pause = { minMillis: 3_000, maxMillis: 300_000, timesDuration: 10 }
/** An obstacle that lasts is logged again after so many attempts. */
const attemptsPerWarning = 100

/** The value of `CreationGuard` for the nodes of this archive. */
export const make = (store: Service, restore: Restore = { read: Effect.undefined }) =>
  Effect.fnUntraced(
    function* (owner: StoreOwner, report: (reason: string) => void) {
      let logged: string | undefined
      for (let attempts = 0; ; attempts++) {
        const [duration, obstacle] = yield* Effect.timed(findObstacle(store, restore, owner, report))
        if (obstacle === undefined) return
        const { cause, reason } = obstacle
        report(cause === undefined ? reason : `${reason}; the node's log has the cause`)
        if (reason !== logged || attempts % attemptsPerWarning === 0)
          yield* Effect.logWarning(
            `${owner.nodeId} has no data, and creates no cluster, because ${reason}${cause === undefined ? "" : `: ${cause}`}`
          )
        logged = reason
        const { maxMillis, minMillis, timesDuration } = pause
        yield* Effect.sleep(
          Math.min(maxMillis, Math.max(minMillis, timesDuration * Duration.toMillis(duration)))
        )
      }
    },
    Effect.annotateLogs({ fiber: "archive" })
  )

const findObstacle = Effect.fnUntraced(
  function* (
    store: Service,
    { read, run }: Restore,
    owner: StoreOwner,
    report: (reason: string) => void
  ): Effect.fn.Return<Obstacle | undefined, InvalidOptions | RestoreError> {
    const restore = yield* read
    // A cluster should not begin with an archive that it cannot write to.
    yield* Requests.make(store).probe(owner.nodeId)
    const objects = (yield* store.list(Keys.toHistoryPrefix(owner))).filter(({ key }) =>
      Keys.isOfGroup(key, owner)
    )
    if (objects.length === 0 && restore === undefined) return undefined

    const histories = yield* Reader.list({ ...store, list: () => Effect.succeed(objects) })
    const advice = advise(histories, objects)
    if (restore === undefined) return { reason: `the archive has a history of this cluster. ${advice}` }
    const { history } = restore
    if (isContinued(history, objects))
      return { reason: `restore is spent: the history ${history} was restored before. ${advice}` }
    if (!histories.some(({ name }) => name === history))
      return {
        reason: `restore names ${history}, which the archive does not have for the cluster ${owner.clusterName} and the group ${owner.groupId}. ${advice}`
      }
    if (run === undefined) return { reason: `it waits for the first bootstrap member to restore ${history}` }
    report(`it is restoring ${history}`)
    yield* run(restore, owner)
    return yield* Effect.never
  },
  Effect.catch((error) => Effect.succeed(toObstacle(error)))
)

const toObstacle = (error: InvalidOptions | RestoreError): Obstacle => {
  const cause = error.message
  if (error._tag === "ObjectStoreError") return { reason: "it cannot use the archive", cause }
  if (error._tag === "InvalidOptions")
    return { reason: "the file of the setting restore is not usable", cause }
  return error._tag === "ArchiveError" && error.nearest !== undefined
    ? { reason: `restore asks for a state that the archive does not have: ${cause}` }
    : { reason: "the restore has failed, and will be tried again", cause }
}

const isContinued = (history: string, objects: ReadonlyArray<ObjectInfo>): boolean => {
  const marker = RestoreSetting.toMarkerKey(history)
  return objects.some(({ key }) => key === marker)
}

/** Names the values that `restore` can have. It recommends none, because only a person knows which history is the real one. */
const advise = (histories: ReadonlyArray<Reader.HistoryInfo>, objects: ReadonlyArray<ObjectInfo>): string => {
  const choices = histories
    .filter(({ name, ranges }) => ranges.length > 0 && !isContinued(name, objects))
    .map(({ name, ranges }) => {
      const times = ranges.map(
        (range) => `${formatTime(range.firstMillis)} to ${formatTime(range.lastMillis)}`
      )
      return `${name} (${times.join(", ")})`
    })
  const continued = objects.map(({ key }) => key).filter(Keys.isContinuedKey)
  const restoring =
    (choices.length === 0
      ? ""
      : `If the data is lost, set restore (--restore, RESTORE) on all nodes to ${choices.join(" or ")}. `) +
      (continued.length === 0
        ? ""
        : `To restore a history once more, delete its marker from the archive: ${continued.join(" or ")}. `) ||
    "The archive has nothing to restore; check its URL. "
  return `If the nodes had data, check that their volumes are mounted. ${restoring}To start an empty cluster instead, give the archive a new prefix, and do not set restore`
}

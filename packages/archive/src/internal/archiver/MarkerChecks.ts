/**
 * Two checks that the `Archiver` runs on every node, whether or not it leads. Both look for _markers_, tiny
 * objects in the archive whose existence records a fact (see `Keys`).
 *
 * - `checkAtEachLeaderChange`: does the node use the same object store as its leader?
 * - `makeRestoreCheck`: has another cluster restored this cluster's history, its archived backups and log?
 *
 * Neither check stops the node. What they find appears in its log and status, and failed requests are retried
 * (see `Problems`).
 */
import type { RaftNode } from "@effect-raft/core/RaftNode"
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import { ObjectStoreError, type Service } from "../../ObjectStore.ts"
import type * as RestoreSetting from "../creation/RestoreSetting.ts"
import * as Keys from "../Keys.ts"
import type { Problems } from "./Problems.ts"
import type { Requests } from "./Requests.ts"
import * as Uploader from "./Uploader.ts"

interface Parts {
  readonly node: RaftNode["Service"]
  readonly store: Service
  readonly requests: Requests
  readonly problems: Problems
  /** The name of the cluster's history. The node must already belong to a cluster. */
  readonly readHistory: Effect.Effect<string>
  /** The node's setting `restore`, whether or not it has been used. */
  readonly restore?: RestoreSetting.RestoreSetting | undefined
}

/** How long a follower gives a new leader to write its marker, before it looks for it. */
const markerDelayMillis = 5_000
/** The longest pause between retries when a node looks for a marker after a change of leader. */
const maxMarkerBackoffMillis = 30_000
/** The longest pause between retries of the check for a restore. */
const maxRestoreCheckBackoffMillis = 10_000
/** How often a node checks whether another cluster has restored its history. */
const restoreCheckMillis = 60_000

/**
 * Runs `checkSharedStore` whenever the node learns of a different leader, and interrupts the previous check.
 */
export const checkAtEachLeaderChange = (parts: Parts) =>
  parts.node.statusChanges.pipe(
    Stream.map(({ leader }) => leader),
    Stream.filter((leader) => leader !== null),
    Stream.changes,
    Stream.switchMap((leader) => Stream.fromEffect(checkSharedStore(parts, leader))),
    Stream.runDrain
  )

/**
 * Checks that this node and its leader use the same object store. Each node writes a marker of its own, and a
 * follower then looks for its leader's marker. For as long as that is missing, the node reports a problem.
 * This also warns about a setting `restore` that has not been used.
 */
const checkSharedStore = Effect.fnUntraced(function* (parts: Parts, leader: string) {
  const { node, problems, readHistory, requests, restore, store } = parts
  // The node knows a leader, so it belongs to a cluster.
  const history = yield* readHistory
  yield* problems.retry(
    "write to the archive",
    requests.put(Keys.toMarkerKey(history, node.nodeId), new Uint8Array(1)),
    Uploader.maxBackoffMillis
  )
  if (restore !== undefined) yield* warnOfUnusedRestore(parts, restore)
  if (leader === node.nodeId) return

  yield* Effect.sleep(markerDelayMillis)
  const leaderKey = Keys.toMarkerKey(history, leader)
  const message = `The archive ${store.url} lacks ${leaderKey}. Give all nodes the same archive; a directory must be one that they share`
  const requireMarker = Effect.filterOrFail(
    requests.has(leaderKey),
    (isFound) => isFound,
    () => new ObjectStoreError({ reason: "Misconfigured", message })
  )
  yield* problems.retry(`see the archive of the leader ${leader}`, requireMarker, maxMarkerBackoffMillis)
})

/**
 * A setting `restore` that has been used does nothing, and may stay. But one that has not been used is still
 * in force: if all volumes failed to mount one day, it would cause a restore that nobody has asked for.
 */
const warnOfUnusedRestore = Effect.fnUntraced(function* (
  { problems, requests }: Parts,
  { history }: RestoreSetting.RestoreSetting
) {
  const findMarker = requests.has(Keys.toContinuedKey(history))
  const isSpent = yield* problems.retry("read the archive", findMarker, maxMarkerBackoffMillis)
  if (!isSpent)
    yield* Effect.logWarning(
      `restore names ${history}, which this running cluster has not restored. Remove the setting: if all nodes ever started empty, they would restore that history without confirmation`
    )
})

/**
 * Notices when another cluster has restored this cluster's history. That can happen while this cluster is
 * running, because a restore cannot tell an idle cluster from a lost one (see `Guard`). Every node looks for
 * the marker that a restore leaves, and not only the leader, because a node that is left over from the old
 * cluster may have no leader.
 */
export const makeRestoreCheck = ({ node, problems, readHistory, requests }: Parts) => {
  /**
   * The marker's key, if the latest check has found it. It is cleared again if the operator deletes the
   * marker.
   */
  let foundMarker: string | undefined

  const checkAndPause = Effect.gen(function* () {
    const history = yield* readHistory
    const key = Keys.toContinuedKey(history)
    const isFound = yield* problems.retry(
      "check for a restore of its history",
      requests.has(key),
      maxRestoreCheckBackoffMillis
    )
    if (isFound && foundMarker === undefined)
      yield* Effect.logError(
        `Another cluster has restored ${history}, this cluster's history. If it replaces this cluster, stop this one. If the restore was a drill or an accident, stop the other cluster, and delete ${key} from the archive. Until then, this cluster will not come back if half of its voters restart at the same time`
      )
    foundMarker = isFound ? key : undefined
    yield* Effect.sleep(restoreCheckMillis)
  })

  /** Waits until the node belongs to a cluster, and then checks until it is interrupted. */
  const run = node.statusChanges.pipe(
    Stream.filter(({ clusterId }) => clusterId !== null),
    Stream.take(1),
    Stream.runForEach(() => Effect.forever(checkAndPause))
  )

  return { run, foundMarker: () => foundMarker }
}

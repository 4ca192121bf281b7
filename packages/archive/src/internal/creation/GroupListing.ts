/**
 * Lists what an archive has for one cluster name and group, for the `Guard`. That is any number of histories,
 * each with the backups of one cluster and the segments of its log.
 *
 * The guard creates a cluster if it sees no history, and restores a history only up to the end that it sees.
 * So a listing that the server has cut short fails here, and never passes for a complete one.
 */
import type { StoreOwner } from "@effect-raft/core/RaftStorage"
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import * as Requests from "../archiver/Requests.ts"
import * as Catalog from "../Catalog.ts"
import * as Keys from "../Keys.ts"
import * as Reader from "../reading/Reader.ts"
import { ObjectStoreError } from "../stores/ObjectStoreError.ts"
import type { ObjectInfo, Service } from "../stores/Service.ts"

export interface Group {
  /** All objects of the group, but only the first segment of each history. */
  readonly objects: ReadonlyArray<ObjectInfo>
  /** The histories that have a backup, with their last segments. */
  readonly histories: ReadonlyArray<Catalog.Outline>
}

/**
 * Reads what the archive has under this node's cluster name and group. `namedHistory` is the one that the
 * setting `restore` names.
 *
 * A listing without a history proves nothing by itself, because a faulty server or proxy may have cut it
 * short. So the node first writes a _probe_ object, and the listing must contain it. The probe's key sorts
 * after those of all histories of the group, since "p" follows the hex digits of their cluster ids. A listing
 * that was cut short therefore lacks it. The probe also shows that the node can write.
 */
export const readGroup = Effect.fnUntraced(function* (
  store: Service,
  owner: StoreOwner,
  namedHistory: string | undefined
) {
  const requests = Requests.make(store)
  const groupPrefix = Keys.toHistoryPrefix(owner)
  const probeKey = `${groupPrefix}probe-${owner.nodeId}`
  const listed = yield* requests.putAndList(probeKey, new Uint8Array(1), groupPrefix)
  const objects = listed.filter(({ key }) => Keys.isOfGroup(key, owner))
  const restorable = Catalog.toOutlines(objects).filter(({ backups }) => backups.length > 0)
  const histories = yield* Reader.readEnds(withCompleteListings(store, groupPrefix), restorable, namedHistory)
  // After a failure, the probe deliberately stays. On a server whose listings lag behind, a later attempt can
  // then find it.
  yield* requests.delete(probeKey)
  return { histories, objects }
})

/**
 * The name of another history of the group that ends no earlier than `history`, if there is one. Its cluster
 * has outlived that of `history`, and may have been restored or recovered from it. `history` must be one of
 * the group's `histories`.
 *
 * This compares times and not indexes. A copy that was restored for practice in January has higher indexes
 * than the original will ever have, but it has not run the jobs that are pending in June.
 */
export const findLaterHistory = ({ histories, objects }: Group, history: string): string | undefined => {
  const { lastMillis } = Catalog.findEnd(histories.find(({ name }) => name === history)!)
  // A cluster that was lost before it had stored a backup appears only in `objects`, with its first segment.
  const others = [...histories, ...Catalog.toHistories(objects)].filter(
    ({ name }) => Keys.withoutBranch(name) !== Keys.withoutBranch(history)
  )
  return others.find((other) => Catalog.findEnd(other).lastMillis >= lastMillis)?.name
}

/**
 * Makes a listing of segments fail if the server cuts it short, because the history would otherwise seem to
 * end earlier than it does. The listing covers the whole group, and must go on until it reaches a key beyond
 * those that were asked for. There always is one while the probe exists. Callers must pass an `after` that
 * begins with their `prefix`, as `Listing.listSegments` does.
 */
const withCompleteListings = (store: Service, groupPrefix: string): Service => {
  const message = `The archive ${store.url} has cut a listing short. Check its server, and any proxy in front of it.`
  const list: Service["list"] = (prefix, after) =>
    store.list(groupPrefix, after).pipe(
      Stream.concat(Stream.fail(new ObjectStoreError({ reason: "Unavailable", message }))),
      Stream.takeWhile(({ key }) => key.startsWith(prefix))
    )
  return { ...store, list }
}

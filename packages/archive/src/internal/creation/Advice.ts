/**
 * Words the advice for an operator whose empty nodes are waiting, because the `Guard` does not let them
 * create a cluster. It lists what the setting `restore` could name.
 *
 * A _history_ is the archived backups and log of one cluster. A restore writes a _marker_ object into the
 * archive, and the history is then _spent_: it cannot be restored again while the marker exists. The advice
 * downloads those markers, and fails if that does.
 */
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import type * as Catalog from "../Catalog.ts"
import * as Keys from "../Keys.ts"
import { formatTime } from "../reading/ArchiveError.ts"
import { toSummary } from "../reading/Histories.ts"
import type { ObjectInfo, Service } from "../stores/Service.ts"

/**
 * Tells the operator what they can do. The advice names every history, beginning with the one that ends last.
 * It recommends none, because only a person knows which is the real one: a spent history may be that of
 * production, and its successor that of a drill.
 */
export const advise = Effect.fnUntraced(function* (
  store: Service,
  histories: ReadonlyArray<Catalog.Outline>,
  objects: ReadonlyArray<ObjectInfo>
) {
  const choices: Array<string> = []
  const spentMarkers = new Set<string>()
  /** Starts with the names of all histories. The loop removes those that have a backup. */
  const withoutBackup = new Set(objects.map(({ key }) => key.slice(0, key.indexOf("/"))))
  for (const { isSpent, name, span } of histories.map(toSummary).toReversed()) {
    if (span === null) continue
    withoutBackup.delete(Keys.withoutBranch(name))
    if (isSpent) spentMarkers.add(Keys.toContinuedKey(name))
    const note = isSpent ? `; ${yield* describeEarlierRestore(store, name, span.lastIndex)}` : ""
    choices.push(`${name} (${formatTime(span.firstMillis)} to ${formatTime(span.lastMillis)}${note})`)
  }

  const sentences = [
    "If the nodes had data, check that their volumes are mounted.",
    choices.length === 0
      ? "The archive has nothing to restore; check its URL."
      : `If the data is lost, set restore (--restore, RESTORE) on all nodes to ${choices.join(" or ")}.`
  ]
  if (spentMarkers.size > 0)
    sentences.push(
      `A history can be restored only once. To restore it again, stop the cluster that was restored from it, and delete its marker from the archive: ${[...spentMarkers].join(" or ")}.`
    )
  for (const name of withoutBackup)
    sentences.push(`The history ${name} has no backup, so it cannot be restored.`)
  sentences.push("To start an empty cluster instead, give the archive a new prefix, and do not set restore")
  return sentences.join(" ")
})

/**
 * A note about a spent history that now ends at `lastIndex`. Its marker contains the index at which it ended
 * when it was restored. If it has grown since, the original cluster kept running after that restore.
 */
const describeEarlierRestore = Effect.fnUntraced(function* (store: Service, name: string, lastIndex: number) {
  const markerText = yield* Stream.mkString(Stream.decodeText(store.get(Keys.toContinuedKey(name))))
  if (!/^\d+$/.test(markerText)) return "restored before, and may have grown since"
  return lastIndex > Number(markerText)
    ? "restored before, and has grown since, so it may have writes that the restored cluster lacks"
    : "restored before"
})

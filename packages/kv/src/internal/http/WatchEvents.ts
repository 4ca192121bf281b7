/**
 * A watch as server-sent events. The id of an event is `REVISION@CLUSTER`, so that a browser continues after the last one that it has received,
 * and only in the same cluster.
 *
 * The changes of a revision are one event. An event without data only has an id: nothing has changed up to this revision. The event `reset`
 * has all entries, one on a line, and a browser gets it when it is complete. It is written piece by piece, because a range can be large.
 */
import type { Entry } from "../store/Entry.ts"
import type { Item } from "../watch/WatchCodec.ts"
import * as JsonEntry from "./JsonEntry.ts"

/** Browsers ignore a line that begins with a colon, also within an event. */
export const comment = (text: string): string => `:${text.replaceAll(/[\r\n]+/g, " ")}\n`

/** The interval of heartbeats. Proxies close connections that are idle for a minute. */
export const aliveMillis = 10_000

/** The first line. Browsers connect again after a second. */
export const retry = "retry: 1000\n"

/** An event that only has an id. `cluster` is the beginning of the cluster's id. */
export const position = (revision: number, cluster: string): string => `id: ${revision}@${cluster}\n\n`

/** Writes the items of a watch. Returns `undefined` if the stream has to end. */
export const writer = (values: JsonEntry.Values, cluster: string): ((item: Item) => string | undefined) => {
  /** The revision of the entries, until all of them are written. */
  let listed: number | undefined
  const linesOf = (entries: ReadonlyArray<Entry>, isFirst: boolean): string =>
    entries
      .map(
        (entry, at) =>
          `data: ${isFirst && at === 0 ? "" : ","}${JSON.stringify(JsonEntry.of(entry, values))}\n`
      )
      .join("")

  return (item) => {
    switch (item._tag) {
      case "Changes": {
        const { changes, revision } = item
        if (changes.length === 0) return position(revision, cluster)
        const data = { revision, changes: changes.map((change) => JsonEntry.ofChange(change, values)) }
        return `id: ${revision}@${cluster}\ndata: ${JSON.stringify(data)}\n\n`
      }
      case "Entries": {
        const { entries, isLast, revision } = item
        // The node has begun anew, but an event cannot be taken back.
        if (listed !== undefined && listed !== revision) return undefined
        const begin =
          listed === undefined
            ? `event: reset\nid: ${revision}@${cluster}\ndata: {"revision":${revision},"entries":[\n`
            : ""
        const lines = linesOf(entries, listed === undefined)
        listed = isLast ? undefined : revision
        return `${begin}${lines}${isLast ? "data: ]}\n\n" : ""}`
      }
      case "Compacted":
        return undefined
    }
  }
}

/**
 * Lists the latest objects of a history, and checks that they come from this node's log.
 */
import type { RaftNode } from "@effect-raft/core/RaftNode"
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import * as Catalog from "../Catalog.ts"
import * as Forks from "../Forks.ts"
import * as Keys from "../Keys.ts"
import * as Listing from "../Listing.ts"
import { ForkFound } from "./Problems.ts"
import type { Requests } from "./Requests.ts"
import type { Tail } from "./Tail.ts"

export interface Parts {
  readonly node: RaftNode["Service"]
  readonly history: string
  readonly tail: Tail
  readonly requests: Requests
}

export const listBackups = ({ history, requests }: Parts) =>
  Effect.map(
    Stream.runCollect(requests.list(`${history}/backups/`)),
    (objects) => Catalog.toHistories(objects)[0]?.backups ?? []
  )

const listSegments = ({ history, requests }: Parts, window: Listing.Window) =>
  Stream.runCollect(Listing.listSegments(requests, history, window))

const checkForFork = Effect.fnUntraced(function* ({ node, requests, tail }: Parts, listed: Catalog.History) {
  const objects = [...listed.backups, ...listed.segments]
  // A later leader may have archived more than this node has applied, but nothing that was not committed
  // before the listing.
  if (objects.some(({ lastIndex }) => lastIndex > tail.lastIndex)) yield* node.catchUp
  const { appliedIndex } = yield* node.status
  const foreign = objects.find((object) => object.lastIndex > appliedIndex || tail.contradicts(object))
  const suspects = foreign === undefined ? yield* Forks.find(listed, requests.readSegment) : [foreign]
  if (suspects === undefined) return
  yield* requests.put(Keys.toForkKey(listed.name), new Uint8Array(1))
  return yield* new ForkFound({ keys: suspects.map(({ key }) => key) })
})

/** The backups, the segments that continue the newest one, and the last of these objects. */
export const inspectLatest = Effect.fnUntraced(function* (parts: Parts) {
  const backups = yield* listBackups(parts)
  const segments = yield* listSegments(parts, Listing.toEnd(backups))
  const listed = { name: parts.history, backups, segments }
  yield* checkForFork(parts, listed)
  const newest = backups.at(-1)
  const chain = newest === undefined ? [] : Catalog.findChain(listed, newest.lastIndex)
  return { backups, chain, last: chain.at(-1) ?? newest }
})

/**
 * The index up to which the segments that begin after `index` continue the log. It takes one short listing.
 */
export const inspectAfter = Effect.fnUntraced(function* (parts: Parts, index: number) {
  const listed = {
    name: parts.history,
    backups: [],
    segments: yield* listSegments(parts, { from: index + 1, to: Infinity })
  }
  yield* checkForFork(parts, listed)
  return Catalog.findChain(listed, index).at(-1)?.lastIndex ?? index
})

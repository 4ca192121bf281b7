/**
 * Lets the leader's `Uploader` find out where its history in the archive ends, and checks that the latest
 * objects there come from this node's log.
 *
 * If they don't, the history has a fork (a second, different log; see `Forks`). An inspection then writes the
 * fork marker, and fails with `ForkFound`. Nothing is retried here.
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
  /** The name of this cluster's history, which begins the keys of all its objects. */
  readonly history: string
  readonly tail: Tail
  readonly requests: Requests
}

/**
 * Lists the end of the history, and checks it for a fork. Returns:
 *
 * - `backups`: all backups, oldest first.
 * - `chain`: the segments that continue the newest backup without a gap.
 * - `last`: the object that ends with the last restorable entry, or `undefined` if there is no backup.
 */
export const inspectLatest = Effect.fnUntraced(function* (parts: Parts) {
  const backups = yield* listBackups(parts)
  const segments = yield* listSegments(parts, Listing.toEnd(backups))
  const listed = { name: parts.history, backups, segments }
  yield* checkForFork(parts, listed)
  const newestBackup = backups.at(-1)
  const chain = newestBackup === undefined ? [] : Catalog.findChain(listed, newestBackup.lastIndex)
  return { backups, chain, last: chain.at(-1) ?? newestBackup }
})

/**
 * A cheaper inspection, which lists only the segments that begin after `index`, and checks those for a fork.
 * Returns the index up to which they continue the log without a gap, or `index` itself if none does.
 */
export const inspectAfter = Effect.fnUntraced(function* (parts: Parts, index: number) {
  const segments = yield* listSegments(parts, { from: index + 1, to: Infinity })
  const listed = { name: parts.history, backups: [], segments }
  yield* checkForFork(parts, listed)
  return Catalog.findChain(listed, index).at(-1)?.lastIndex ?? index
})

/** All backups of the history, oldest first. This does not check for a fork. */
export const listBackups = ({ history, requests }: Parts) =>
  Effect.map(
    Stream.runCollect(requests.list(`${history}/backups/`)),
    (objects) => Catalog.toHistories(objects)[0]?.backups ?? []
  )

const listSegments = ({ history, requests }: Parts, window: Listing.Window) =>
  Stream.runCollect(Listing.listSegments(requests, history, window))

/**
 * Compares the listed objects with this node's log, and then with each other. If either shows a fork, it
 * writes the fork marker, and fails.
 */
const checkForFork = Effect.fnUntraced(function* ({ node, requests, tail }: Parts, listed: Catalog.History) {
  const objects = [...listed.backups, ...listed.segments]
  // An object may be ahead of this node for a harmless reason: a later leader has uploaded it. But its
  // entries were then committed before the listing, so this node has applied them once it has caught up. An
  // object that is still ahead after that must be from another log.
  if (objects.some(({ lastIndex }) => lastIndex > tail.lastIndex)) yield* node.catchUp
  const { appliedIndex } = yield* node.status
  const foreign = objects.find((object) => object.lastIndex > appliedIndex || tail.contradicts(object))
  // If two objects contradict each other, we cannot tell which is the foreign one, so both are suspects.
  const suspects = foreign === undefined ? yield* Forks.find(listed, requests.readSegment) : [foreign]
  if (suspects === undefined) return
  yield* requests.put(Keys.toForkKey(listed.name), new Uint8Array(1))
  return yield* new ForkFound({ keys: suspects.map(({ key }) => key) })
})

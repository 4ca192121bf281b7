/**
 * The archive's `StartGuard`. When a node starts with data, it asks the archive whether that data is
 * outdated, which it can be in two ways:
 *
 * - The cluster's history (its archived backups and log) has entries that the node lacks. The node may have
 *   been down, or its directory may be an older copy.
 * - Another cluster has restored the history, and so has replaced this one. A restore records that with a
 *   marker object in the history.
 *
 * The check returns either finding as a `Requirement`. The core refuses to start a sole voter that does not
 * meet it. Any other node starts, but helps to elect only a leader that meets it (see also
 * `OutdatedReport`).
 *
 * The messages name two harmless causes, which the check can't tell from real ones. A _clone_ is a cluster
 * that runs on copies of this one's disks, and so uploads to the same history. A _drill_ is a restore that
 * was made only for practice.
 *
 * A restart must not depend on the archive. If that fails or is slow, the node logs a warning, and starts
 * with what the check has found so far.
 */
import { type CheckedLog, ErrorText, type Requirement, type StartingNode } from "@effect-raft/core/unstable"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Ref from "effect/Ref"
import * as Stream from "effect/Stream"
import * as Keys from "../Keys.ts"
import * as Listing from "../Listing.ts"
import type { Service } from "../stores/Service.ts"
import * as HistoryEnd from "./HistoryEnd.ts"
import type { RestoreSetting } from "./RestoreSetting.ts"
import * as UnusedRestore from "./UnusedRestore.ts"

/** The longest time for which the check may delay a start. */
const timeoutMillis = 5_000

/**
 * Returns the requirement for a starting node, or `undefined` if nothing suggests that it is outdated. Fails
 * only if the node's setting `restore` is refused.
 */
export const check = Effect.fnUntraced(function* (
  store: Service,
  setting: RestoreSetting | undefined,
  node: StartingNode
) {
  const found = yield* Ref.make<Requirement | undefined>(undefined)
  const askArchive = Effect.gen(function* () {
    if (setting !== undefined) yield* UnusedRestore.refuse(store, setting, node)
    // A directory that was created from a backup file has no history until its first start.
    if (node.log === undefined) return
    const history = Keys.toHistory({ ...node, clusterId: node.log.clusterId })
    yield* compareWithHistory(store, history, node.log, found)
  })
  const warnOfFailure = (cause: string) =>
    Effect.flatMap(Ref.get(found), (requirement) =>
      requirement === undefined ? warnUnchecked(cause) : warnUnfinished(cause)
    )
  yield* askArchive.pipe(
    Effect.timeoutOrElse({
      duration: timeoutMillis,
      orElse: () => warnOfFailure(`The archive ${store.url} did not answer within ${timeoutMillis} ms`)
    }),
    Effect.catchIf(
      (error) => error._tag !== "InvalidOptions",
      ({ message }) => warnOfFailure(message)
    )
  )
  return yield* Ref.get(found)
})

/**
 * Compares a node's log with its history, and puts the requirement into `found`. It updates `found` after
 * each answer of the archive, so that a later request that fails does not let an outdated node pass.
 */
const compareWithHistory = Effect.fnUntraced(function* (
  store: Service,
  history: string,
  log: CheckedLog,
  found: Ref.Ref<Requirement | undefined>
) {
  const objects = yield* Listing.listOutline(store, `${history}/`)
  if (objects.length === 0) return yield* warnUnchecked(`The archive ${store.url} has no history ${history}`)
  const keys = new Set(objects.map(({ key }) => key))

  // Only an operator can say that a restore was a drill, by deleting its marker. A history that has grown
  // since the restore proves nothing: a replaced server also uploads when it is stopped, or when a lease
  // ends.
  if (keys.has(Keys.toContinuedKey(history)))
    return yield* Ref.set(found, { _tag: "Replaced", problem: describeReplaced(history) })
  // A fork means that a clone has used the history, whose last entries may then be the clone's.
  if (keys.has(Keys.toForkKey(history))) return yield* warnUnchecked(`The history ${history} has a fork`)

  const end = yield* HistoryEnd.search(store, history, objects, log.lastIndex).pipe(
    // The node certainly has the entries up to its commit index. Its later ones may differ from the
    // archive's.
    Stream.filter(({ lastIndex }) => lastIndex > log.commitIndex),
    Stream.tap((endSoFar) => Ref.set(found, requireEntry(history, endSoFar, log))),
    Stream.runLast
  )
  if (Option.isNone(end)) return
  const term = yield* HistoryEnd.readTerm(store, end.value)
  yield* Ref.set(found, { ...requireEntry(history, end.value, log), term })
})

/** The requirement that the node's log contains the last entry of `end`, whose term is not known yet. */
const requireEntry = (history: string, { lastIndex }: HistoryEnd.End, { isAlone }: CheckedLog) =>
  ({ _tag: "Entry", index: lastIndex, problem: describeMissing(history, lastIndex, isAlone) }) as const

const warnUnchecked = (cause: string): Effect.Effect<void> =>
  Effect.logWarning(
    `This node starts unchecked, and would not notice if its directory were outdated. ${cause}`
  )

const warnUnfinished = (cause: string): Effect.Effect<void> =>
  Effect.logWarning(
    `This node could not finish checking whether its directory is outdated, and acts on what it has found so far. ${cause}`
  )

const guide = "docs/guides/operate/backup-problems.md"

const describeMissing = (history: string, lastIndex: number, isAlone: boolean): string =>
  `the archive has writes up to index ${lastIndex} that this node lacks. ` +
  (isAlone
    ? `${ErrorText.ifOthersHaveLeader}, move this node's directory aside and rebuild the node. `
    : "If another node has them, start that node, and check that this one is a member and can reach it. ") +
  `Otherwise stop all nodes, move their directories aside, and set restore (--restore, RESTORE) to ${history}. ` +
  `Only if a clone has made those writes, restart the nodes with a new archive URL instead (${guide})`

const describeReplaced = (history: string): string =>
  `another cluster has restored this node's history, ${history}. ` +
  "If that cluster has replaced this one, set this node's data aside, and let it join that cluster or restore its history. " +
  `If the restore was a drill, stop that cluster, delete ${Keys.toContinuedKey(history)} from the archive, and restart the nodes (${guide})`

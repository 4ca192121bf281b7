/**
 * The archive's `StartGuard`: it asks the archive whether a starting node's directory is outdated. There are
 * two ways in which it can be:
 *
 * - The cluster's history (its archived backups and log) has entries that the node lacks. The node may have
 *   been down, or its directory may be an older copy. The history's last entry becomes the requirement.
 * - Another cluster has restored the history, and so has replaced this one. Then no log is good enough.
 *
 * The core refuses to start a sole voter that does not meet the requirement. In a group, such a node helps to
 * elect only a leader that does, and `report` tells the operator if there is none.
 *
 * The check also refuses a setting `restore` that has not been used. It reads only the node's own history and
 * the one that the setting names, so other clusters in the archive cannot affect it.
 *
 * A restart must not depend on the archive. If that fails or is slow, the node starts with what the check has
 * found so far, and logs a warning.
 */
import * as Backup from "@effect-raft/core/Backup"
import { InvalidOptions } from "@effect-raft/core/RaftConfig"
import type { RaftNode } from "@effect-raft/core/RaftNode"
import { type CheckedLog, ErrorText, type Requirement, type StartingNode } from "@effect-raft/core/unstable"
import * as Digest from "effect/crypto/Digest"
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import * as Catalog from "../Catalog.ts"
import * as Keys from "../Keys.ts"
import * as Listing from "../Listing.ts"
import * as Download from "../reading/Download.ts"
import type { Service } from "../stores/Service.ts"
import type { RestoreSetting } from "./RestoreSetting.ts"

type ArchivedObject = Catalog.BackupObject | Catalog.SegmentObject

/** The longest time for which the check may delay a start. */
const timeoutMillis = 5_000
/**
 * The search for a history's last segment begins this many entries before the latest index that is known to
 * exist. The margin grows by `factor` until the search finds a segment.
 */
const margin = { entries: 100, factor: 32 }
/** How long a node that lacks archived entries looks for a leader before it reports that. */
const reportAfterMillis = 5_000

export type DirectoryCheck = ReturnType<typeof make>

export const make = (store: Service, setting: RestoreSetting | undefined) => {
  /** What the latest check has found. Each step refines it, so it is of use even if a later step fails. */
  let requirement: Requirement | undefined
  /** Whether the node has been without a leader for so long that its requirement is a problem. */
  let isOverdue = false

  const compareLog = Effect.fnUntraced(function* (history: string, log: CheckedLog) {
    const objects = yield* Listing.listOutline(store, `${history}/`)
    const has = (key: string) => objects.some((object) => object.key === key)
    if (objects.length === 0)
      return yield* warnUnchecked(`The archive ${store.url} has no history ${history}`)

    const listed = Catalog.toHistories(objects)[0] ?? { name: history, backups: [], segments: [] }
    // After a fork, the history's end may be that of a clone. The leader reports the fork.
    const isForked = has(Keys.toForkKey(history))
    /** The object that reaches furthest, of those that have been listed. */
    let last: ArchivedObject | undefined
    const notice = (object: ArchivedObject): void => {
      if (object.lastIndex <= (last?.lastIndex ?? 0)) return
      last = object
      // A node that knows the entry to be committed has it. An uncommitted entry at that index may differ.
      if (!isForked && object.lastIndex > log.commitIndex)
        requirement = { index: object.lastIndex, term: 0, problem: describeMissing(history, object, log) }
    }
    for (const object of [...listed.backups, ...listed.segments]) notice(object)
    yield* listLastSegments(store, listed, log.lastIndex, notice)

    const markerKey = Keys.toContinuedKey(history)
    if (has(markerKey)) {
      const restoredIndex = yield* Download.readRestoredIndex(store, history)
      // A history that has grown since its restore belongs to a cluster that has kept running beside a drill.
      const hasGrown = restoredIndex !== undefined && (last?.lastIndex ?? 0) > restoredIndex
      if (!hasGrown) {
        requirement = { index: Infinity, term: 0, problem: describeReplaced(history, markerKey) }
        return
      }
    }
    if (isForked) return yield* warnUnchecked(`The history ${history} has a fork`)
    if (requirement !== undefined) requirement = { ...requirement, term: yield* readLastTerm(store, last!) }
  })

  const guard = Effect.fnUntraced(function* (node: StartingNode) {
    requirement = undefined
    const { log } = node
    const checks = Effect.all(
      [
        setting === undefined ? Effect.void : refuseUnusedRestore(store, setting, node),
        log === undefined
          ? Effect.void
          : compareLog(Keys.toHistory({ ...node, clusterId: log.clusterId }), log)
      ],
      { discard: true }
    )
    yield* checks.pipe(
      Effect.timeoutOrElse({
        duration: timeoutMillis,
        orElse: () => warnUnchecked(`The archive ${store.url} did not answer within ${timeoutMillis} ms`)
      }),
      Effect.catchIf(
        (error) => error._tag !== "InvalidOptions",
        ({ message }) => warnUnchecked(message)
      )
    )
    return requirement
  })

  /**
   * Logs the requirement whenever the node lacks it and has found no leader for a while. A node that was
   * merely down lacks archived entries too, so that alone is no problem.
   */
  const report = (node: RaftNode["Service"]): Effect.Effect<void> => {
    const logIfLacking = Effect.suspend(() => {
      isOverdue = true
      const problem = findProblem(node)
      return problem === undefined
        ? Effect.void
        : Effect.logError(`${node.nodeId} has a problem with the archive: ${problem}`)
    })
    return node.statusChanges.pipe(
      Stream.map(({ leader }) => leader !== null),
      Stream.changes,
      Stream.switchMap((hasLeader) => {
        isOverdue = false
        return hasLeader ? Stream.empty : Stream.fromEffect(Effect.delay(logIfLacking, reportAfterMillis))
      }),
      Stream.runDrain,
      // The stream fails only when the node has failed, which `RaftNode.failure` reports.
      Effect.ignore,
      Effect.when(Effect.sync(() => requirement !== undefined)),
      Effect.asVoid
    )
  }

  /**
   * The text for `archive.problem` in the node's status, if the requirement keeps it from electing a leader.
   */
  const findProblem = (node: RaftNode["Service"]): string | undefined =>
    isOverdue && requirement !== undefined && node["~archive"].lacksRequiredEntry()
      ? `it does not help to elect a leader, because ${requirement.problem}`
      : undefined

  return { guard, report, findProblem }
}

const warnUnchecked = (cause: string): Effect.Effect<void> =>
  Effect.logWarning(
    `This node starts unchecked, and would not notice if its directory were outdated. ${cause}`
  )

const guide = "docs/guides/operate/backup-problems.md"

const describeMissing = (history: string, { lastIndex }: ArchivedObject, { isAlone }: CheckedLog): string =>
  `the archive has writes up to index ${lastIndex} that this node lacks. ` +
  (isAlone
    ? `${ErrorText.ifOthersHaveLeader}, move this node's directory aside and rebuild the node. `
    : "If another node has them, start that node, and check that this one is a member and can reach it. ") +
  `Otherwise stop all nodes, move their directories aside, and set restore (--restore, RESTORE) to ${history}. ` +
  `Only if a clone has made those writes, restart the nodes with a new archive URL instead (${guide})`

const describeReplaced = (history: string, markerKey: string): string =>
  `another cluster has restored this node's history, ${history}. ` +
  "If that cluster has replaced this one, set this node's data aside, and let it join that cluster or restore its history. " +
  `If the restore was a drill, stop that cluster, delete ${markerKey} from the archive, and restart the nodes (${guide})`

/**
 * Only empty nodes restore. On a node with data, a setting that has not been used would stay in force, and a
 * volume that fails to mount would one day take the cluster back to that state. The latest state of the
 * node's own history is exempt, because restoring it loses nothing that was archived.
 */
const refuseUnusedRestore = Effect.fnUntraced(function* (
  store: Service,
  { at, history }: RestoreSetting,
  node: StartingNode
) {
  const name = Keys.withoutBranch(history)
  const isOwn =
    node.clusterId !== undefined && name === Keys.toHistory({ ...node, clusterId: node.clusterId })
  if (isOwn && at === "latest") return
  // A cluster cannot have been restored from its own history, so that case does not depend on the archive.
  if (!isOwn) {
    const [outline] = Catalog.toOutlines(yield* Listing.listOutline(store, `${name}/`))
    if (outline === undefined || outline.isSpent) return
  }
  return yield* new InvalidOptions({
    option: "restore",
    detail:
      `this node has data, so it restores nothing. To restore ${history}, stop all nodes, and move their directories aside. ` +
      "To keep the data, remove the setting"
  })
})

/**
 * Passes the last segments of a history to `notice`. The last one may begin long before `knownIndex`, an
 * index that the history is expected to reach, so the listing starts further back until it finds a segment.
 */
const listLastSegments = Effect.fnUntraced(function* (
  store: Service,
  { backups, name }: Catalog.History,
  knownIndex: number,
  notice: (segment: Catalog.SegmentObject) => void
) {
  const earliestIndex = Listing.toEnd(backups).from
  const latestIndex = Math.max(knownIndex, backups.at(-1)?.lastIndex ?? 0)
  for (let entries = margin.entries; ; entries *= margin.factor) {
    const from = Math.max(earliestIndex, latestIndex - entries)
    const segments = Listing.listSegments(store, name, { from, to: Infinity })
    const count = yield* Stream.runCount(Stream.map(segments, notice))
    if (count > 0 || from === earliestIndex) return
  }
})

/** The term of an object's last entry, which its key does not have. */
const readLastTerm = Effect.fnUntraced(function* (store: Service, object: ArchivedObject) {
  if ("firstIndex" in object) return (yield* Download.readSegment(store, object)).blocks.at(-1)!.lastTerm
  const { header } = yield* Effect.provide(Backup.open(store.get(object.key)), Digest.layerWebCrypto)
  return header.snapshot.lastTerm
}, Effect.scoped)

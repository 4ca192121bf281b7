/**
 * Makes a remaining node a new cluster of one, after a majority of the voters was lost for good.
 *
 * This gives up Raft's guarantees: uncommitted entries of this log become committed, and committed entries
 * that it does not have are lost. So an operator has to decide it, for the node with the longest log, while
 * the node is stopped. The new cluster refuses the previous members.
 *
 * It writes one entry: the new membership, in a new term, with a record of the recovery. When the node
 * starts, it continues its log at the index in that record (see `Continuation`).
 */
import {
  type LogStore,
  type RecoveredState,
  type StorageError,
  type StoreOwner,
  UnsupportedFormat
} from "@effect-raft/core/RaftStorage"
import {
  clusterIdOf,
  findWriter,
  judgeSnapshot,
  LogEntry,
  LogIndex,
  Membership,
  newStore
} from "@effect-raft/core/unstable"
import type { Term } from "@effect-raft/core/LogEntry"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import type * as Scope from "effect/Scope"
import * as FileStore from "../FileStore.ts"
import { LogFileSystem } from "../fs/LogFileSystem.ts"
import * as SegmentHeader from "../log/SegmentHeader.ts"
import * as Continuation from "./Continuation.ts"
import * as Inspect from "./Inspect.ts"

/**
 * Which node to recover, and how.
 *
 * @since 0.1.0
 * @category models
 */
export interface RecoverOptions {
  readonly directory: string
  /** The new address of the node. Default: the one in the log. */
  readonly address?: string | undefined
  /**
   * Only returns what would be done. Nothing is changed or locked, so this also works while the node is
   * running.
   */
  readonly dryRun?: boolean
}

/** Tests use small segments. */
type Settings = RecoverOptions & { readonly segmentBytes?: number }

/**
 * The result of a recovery, or of a dry run.
 *
 * @since 0.1.0
 * @category models
 */
export interface Recovery {
  readonly owner: StoreOwner
  /** The last entry of the log. All entries up to it become committed. */
  readonly lastIndex: LogIndex.LogIndex
  readonly lastTerm: Term
  /** The previous membership; `undefined` if the log does not have it. */
  readonly previous: Membership.Membership | undefined
  readonly membership: Membership.Membership
  /** The index of the new membership. */
  readonly index: LogIndex.LogIndex
  readonly term: Term
  /** `false` for a node of a service on `Raft.layer`. */
  readonly hasMachines: boolean
  /**
   * Later entries have indexes after this one, which is above every index that the lost cluster has issued.
   * Without state machines it is just `index`, because a log can skip indexes only with a snapshot, which
   * only the service can take.
   */
  readonly continuesAfter: LogIndex.LogIndex
  /**
   * Set if the node saved its snapshot before it had compared its state with its peers, and has not passed
   * that comparison since. With a `Rejected` snapshot, the node starts only with `acceptHistory`.
   */
  readonly earlySnapshot?: "Unchecked" | "Rejected" | undefined
}

/**
 * The recovery was refused. Nothing was changed.
 *
 * @since 0.1.0
 * @category errors
 */
export class RecoverRefused extends Schema.TaggedError<RecoverRefused>()("RecoverRefused", {
  location: Schema.String,
  detail: Schema.String
}) {
  override get message() {
    return `${this.location}: ${this.detail}; nothing was changed`
  }
}

/** Makes the node of this directory the only member, durably. */
export const recover = (
  options: Settings
): Effect.Effect<Recovery, StorageError | RecoverRefused, LogFileSystem> =>
  Effect.gen(function* () {
    const owner = yield* ownerIn(options)
    if (options.dryRun === true) {
      const files = yield* LogFileSystem
      const found = yield* FileStore.openReadOnly(files, options.directory, owner)
      return yield* planOf(found, owner, options)
    }
    const store = yield* open(options, owner)
    const plan = yield* planOf(store.recovered, owner, options)
    // First, so that the previous members refuse this node from now on. If the log were written first and
    // this failed, the node could lead alone, beside a majority of the others. The store keeps its id,
    // because a database has it, and the new membership names it. A leader that has contradicted this
    // node belongs to the previous cluster.
    const { contradiction: _, ...identity } = store.recovered.identity!
    const membership = identity.cluster?.membership ?? plan.membership
    const id = clusterIdOf([(yield* newStore).storeId])
    yield* store.saveIdentity({ ...identity, cluster: { id, isCreated: true, membership } })
    yield* write(store, plan)
    return plan
  }).pipe(
    Effect.scoped,
    Effect.tap(() => (options.dryRun === true ? Effect.void : removeRetained(options.directory)))
  )

/** All other members of the new cluster will start empty, so none can use the retained entries. */
const removeRetained = Effect.fnUntraced(
  function* (path: string) {
    const directory = yield* (yield* LogFileSystem).openDirectory(path)
    yield* directory.lock
    yield* Effect.forEach((yield* directory.list).filter(SegmentHeader.isRetained), directory.remove)
  },
  Effect.scoped,
  Effect.catch((error) => Effect.logWarning("The retained log segments could not be removed", error))
)

const refused = (location: string, detail: string) => Effect.fail(new RecoverRefused({ location, detail }))

/** The owner in the directory. It is only read, because opening an empty directory would create a store. */
const ownerIn = Effect.fnUntraced(function* ({ directory }: Settings) {
  const { owner, verdict } = yield* Inspect.inspect(directory)
  // These have no owner either, but their files may be the last copy of the data.
  if (verdict._tag === "UnsupportedFormat")
    return yield* refused(directory, new UnsupportedFormat({ ...verdict, location: verdict.file }).message)
  if (owner === null && verdict._tag === "Damaged")
    return yield* refused(directory, `${verdict.file} is damaged: ${verdict.detail}`)
  if (owner === null || verdict._tag === "Empty") return yield* refused(directory, "it contains no node data")
  return owner
})

const open = (
  { directory, segmentBytes }: Settings,
  owner: StoreOwner
): Effect.Effect<LogStore, StorageError, LogFileSystem | Scope.Scope> =>
  Effect.flatMap(LogFileSystem, (files) => FileStore.make(files, { directory, segmentBytes }).open(owner))

const planOf = Effect.fnUntraced(function* (
  recovered: Omit<RecoveredState, "notes">,
  owner: StoreOwner,
  { address, directory }: Settings
) {
  if (recovered.identity === undefined) return yield* refused(directory, "it contains no node data")
  const previous = membershipIn(recovered)
  const self = Membership.allMembers(previous ?? Membership.ofVoters({})).find(
    ({ id }) => id === owner.nodeId
  )
  if (previous !== undefined && self === undefined) {
    return yield* refused(
      directory,
      `node ${owner.nodeId} is no longer a member according to its log; recover a node that is still a member`
    )
  }
  const reachedAt = address ?? self?.address
  if (reachedAt === undefined) {
    return yield* refused(directory, "its log does not contain the node's address; specify the address")
  }
  const { blocks, base, hardState, snapshot } = recovered
  const lastBlock = blocks[blocks.length - 1]
  const lastIndex = lastBlock === undefined ? base.index : LogEntry.lastIndex(lastBlock)
  if (snapshot !== undefined && snapshot.lastIndex > lastIndex) {
    return yield* refused(
      directory,
      `its snapshot, up to entry ${snapshot.lastIndex}, is newer than its log, which ends at ${lastIndex}. ` +
        "Start the node once so that it updates its log. Then stop it, and recover it again"
    )
  }
  const index = LogIndex.plus(lastIndex, 1)
  const aboveLostCluster = Continuation.indexAfter(index, yield* Clock.currentTimeMillis)
  const hasMachines = findWriter(recovered) !== "RaftService"
  const plan: Recovery = {
    owner,
    lastIndex,
    lastTerm: lastBlock?.lastTerm ?? base.term,
    previous,
    membership: {
      _tag: "Simple",
      voters: [{ id: owner.nodeId, address: reachedAt, storeId: recovered.identity.storeId }],
      learners: []
    },
    index,
    term: Continuation.termAt(aboveLostCluster, hardState.currentTerm),
    hasMachines,
    continuesAfter: hasMachines ? aboveLostCluster : index,
    earlySnapshot: judgeSnapshot(recovered.identity, snapshot?.lastIndex)
  }
  return plan
})

/** The last membership in log or snapshot; otherwise the first one of the cluster. */
const membershipIn = ({
  blocks,
  identity,
  snapshot
}: Pick<RecoveredState, "blocks" | "identity" | "snapshot">): Membership.Membership | undefined => {
  const entries = blocks.flatMap(LogEntry.configurationsIn)
  const last = entries[entries.length - 1]
  return last === undefined
    ? (snapshot?.membership ?? identity?.cluster?.membership)
    : Membership.fromPayload(last.payload)
}

const write = Effect.fnUntraced(function* (store: LogStore, plan: Recovery) {
  const { continuesAfter, previous, owner, index, membership, term } = plan
  const nowMillis = yield* Clock.currentTimeMillis
  const payload = Membership.toRecoveryPayload(membership, {
    atMillis: nowMillis,
    previous: previous ?? null,
    by: owner.nodeId,
    continuesAfter
  })
  const block = LogEntry.encodeBlock([{ kind: "Configuration", payload }], {
    firstIndex: index,
    term,
    timestampMillis: Math.max(nowMillis, lastTimestampMillis(store.recovered))
  })
  yield* store.write({ hardState: { currentTerm: term, votedFor: null }, blocks: [block] })
})

/** Timestamps of entries never go back. */
const lastTimestampMillis = ({ blocks, snapshot }: Pick<RecoveredState, "blocks" | "snapshot">): number => {
  const last = blocks[blocks.length - 1]
  return last === undefined
    ? (snapshot?.lastTimestampMillis ?? 0)
    : LogEntry.entryAt(last, LogEntry.lastIndex(last)).timestampMillis
}

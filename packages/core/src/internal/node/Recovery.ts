/**
 * Recovers a node's state from its store at startup.
 */
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import type { Action } from "../consensus/Action.ts"
import * as ClusterCreation from "../consensus/ClusterCreation.ts"
import * as FirstElection from "../consensus/FirstElection.ts"
import * as NodeState from "../consensus/NodeState.ts"
import * as Snapshotting from "../consensus/Snapshotting.ts"
import * as ClusterIdentity from "../model/ClusterIdentity.ts"
import * as LogEntry from "../model/LogEntry.ts"
import * as LogIndex from "../model/LogIndex.ts"
import { type Membership, allMembers } from "../model/Membership.ts"
import type { NodeId } from "../model/NodeId.ts"
import type { ResolvedConfig } from "../model/ResolvedConfig.ts"
import type { SnapshotMeta } from "../model/Snapshot.ts"
import type { RecordedDigests } from "../model/StateDigest.ts"
import {
  isUsed,
  type StoreOwner,
  type LogStore,
  StorageError,
  DamagedStore,
  RaftStorage
} from "../ports/RaftStorage.ts"
import * as DiskState from "../snapshots/DiskState.ts"
import * as ForcedRecovery from "../checks/ForcedRecovery.ts"
import * as SchemaCheck from "../checks/SchemaCheck.ts"
import type { Machine } from "../machine/Machine.ts"

export interface Options {
  readonly machines: ReadonlyArray<Machine>
  readonly owner: StoreOwner
  readonly config: ResolvedConfig
  readonly preferredLeader?: NodeId | undefined
  /** The initial membership, for a cluster that is not created yet. */
  readonly membership: Membership
  readonly acceptHistory?: boolean | undefined
  readonly newRequestId: () => number
  readonly takeReadings: () => NodeState.Readings
}

/**
 * The identity of the store. It is durable before the node sends any message. A node that is the only member creates
 * its cluster immediately.
 */
const loadIdentity = Effect.fnUntraced(function* (
  store: LogStore,
  bootstrapMembers: Membership,
  { acceptHistory, machines, membership, owner: { nodeId: self } }: Options
) {
  const stored = store.recovered.identity ?? (yield* ClusterIdentity.newStore)
  const creation = { self, identity: stored, membership: bootstrapMembers, introductions: new Map() }
  const cluster = stored.cluster ?? ClusterCreation.next(creation) ?? null
  const names = membership.voters.length === 0 ? [] : machines.map(({ name }) => name)
  // Until there is data, the node may be started with any other machines.
  const known: Partial<typeof stored> = SchemaCheck.hasData(store.recovered) ? stored : {}
  const { hasAcceptedHistory, ...kept } = stored
  const identity = {
    ...kept,
    ...(acceptHistory === true && hasAcceptedHistory === true && { hasAcceptedHistory }),
    cluster,
    machines: SchemaCheck.toStore(known.machines ?? [], machines),
    bootstrapMachines: known.bootstrapMachines ?? names
  }
  if (!isSameIdentity(store.recovered.identity, identity)) yield* store.saveIdentity(identity)
  return identity
})

const isSameIdentity = Schema.toEquivalence(Schema.UndefinedOr(ClusterIdentity.StoredIdentity))

const hasEntry = ({ recovered }: LogStore, { index, term }: LogEntry.EntryId): boolean => {
  const block = recovered.blocks.find((each) => each.firstIndex <= index && index <= LogEntry.lastIndex(each))
  return block !== undefined && LogEntry.termAt(block, index) === term
}

/** Recorded digests guard against edited handlers, and no handler runs when the entries of a database are replayed. */
const withoutDatabase = (recorded: RecordedDigests, machines: ReadonlyArray<Machine>): RecordedDigests => {
  const database = machines.find(({ kind }) => kind === "Disk")?.name
  return { ...recorded, digests: recorded.digests.filter(({ machine }) => machine !== database) }
}

/** What the node does about the history in its log (see StartCheck). A bootstrap member without data has none. */
const decideHistory = Effect.fnUntraced(function* ({ recovered }: LogStore, options: Options) {
  if (!SchemaCheck.hasData(recovered) && options.membership.voters.length > 0) return "None" as const
  if (options.acceptHistory !== true) return "Check" as const
  if (recovered.identity?.hasAcceptedHistory === true) {
    yield* Effect.logWarning("acceptHistory is ignored, because it holds for one start only. Remove it")
    return "Check" as const
  }
  yield* Effect.logWarning("acceptHistory: this start accepts whatever state its handlers make of the log")
  return "Accept" as const
})

/** The machines in memory reach the position of the files through the log, so it must have that very entry. */
const checkPosition = (
  store: LogStore,
  { lastIndex, lastTerm }: SnapshotMeta,
  snapshot: SnapshotMeta | undefined
) => {
  if (lastIndex <= (snapshot?.lastIndex ?? 0) || hasEntry(store, { index: lastIndex, term: lastTerm }))
    return Effect.void
  const detail = `the files of the state end with the entry at index ${lastIndex} of term ${lastTerm}, which the log lacks`
  return Effect.fail(
    new StorageError({ reason: new DamagedStore({ location: store.directory!, offset: 0, detail }) })
  )
}

/** Without an identity, a store with a log could join any cluster. */
const failWithoutIdentity = (nodeId: NodeId) =>
  Effect.fail(
    new StorageError({
      reason: new DamagedStore({
        location: `the store of node ${nodeId}`,
        offset: 0,
        detail: "it contains a log, but not the id of the cluster to which the log belongs"
      })
    })
  )

/** The log determines the members of a cluster. Warns if the node was started with a different list. */
const warnIfMembersDiffer = (configured: Membership, state: NodeState.NodeState): Effect.Effect<void> => {
  const namesOf = (membership: Membership) =>
    allMembers(membership)
      .map(({ id }) => id)
      .toSorted()
  const named = namesOf(configured)
  const current = namesOf(state.membership)
  return named.length === 0 || named.join() === current.join()
    ? Effect.void
    : Effect.logWarning(
        `This node was started with the members ${named.join(", ")}, but its cluster has the members ${current.join(", ") || "(unknown)"}. ` +
          "The list is ignored. To change the cluster, add or remove members (effect-raft member add, member remove)"
      )
}

/**
 * Opens the store until the Scope closes. `actions` contains the writes that are still due: the term in which the node
 * joined its cluster, and what makes the log consistent with the snapshot.
 */
export const recover = Effect.fnUntraced(function* (options: Options) {
  const { config, membership, newRequestId, owner, takeReadings } = options
  const storage = yield* RaftStorage
  const store = yield* storage.open(owner)
  for (const note of store.recovered.notes) yield* Effect.logWarning(note)

  const { base, blocks, committed, hardState } = store.recovered
  const { machines } = options
  if (store.recovered.identity === undefined && isUsed(store.recovered))
    return yield* failWithoutIdentity(owner.nodeId)
  const lacking = SchemaCheck.checkNames(store.recovered, machines)
  if (lacking !== undefined) return yield* lacking
  const disk = yield* DiskState.open(store, machines)
  const incompatible = SchemaCheck.check(store.recovered, machines, disk)
  if (incompatible !== undefined) return yield* incompatible
  // An entry is applied when a quorum has it, so a power failure can take it from this log.
  const recorded = store.recovered.identity?.digests
  const digests =
    recorded !== undefined && hasEntry(store, recorded) ? withoutDatabase(recorded, machines) : undefined
  const history = yield* decideHistory(store, options)
  const expected = history === "Accept" ? undefined : digests
  const snapshot = yield* ForcedRecovery.complete(store, machines, disk, expected)
  if (disk !== undefined) yield* SchemaCheck.checkFiles(store.snapshots, snapshot, machines, disk)
  if (disk?.position !== undefined) yield* checkPosition(store, disk.position.meta, snapshot)
  const firstRequestId = newRequestId()
  const readings = takeReadings()
  const initial = NodeState.initial({
    self: owner.nodeId,
    config,
    succession: { groupId: owner.groupId, preferredLeader: options.preferredLeader },
    membership: store.recovered.identity?.cluster?.membership ?? membership,
    hardState,
    base,
    blocks,
    // Files and digests exist only for entries that are committed, which the log may not have recorded yet.
    committed: LogIndex.LogIndex.make(Math.max(committed, disk?.index ?? 0, digests?.index ?? 0)),
    snapshot,
    firstRequestId,
    readings,
    hasCluster: false
  })
  const bootstrapMembers = initial.membership
  const identity = yield* loadIdentity(store, bootstrapMembers, options)
  if (disk !== undefined) disk.storeId = identity.storeId
  const actions: Array<Action> = []
  const emit = (action: Action) => void actions.push(action)
  const found = identity.cluster ? ClusterCreation.withCluster(initial, identity.cluster, emit) : initial
  const reconciled = Snapshotting.reconcile(found, emit)
  const state = FirstElection.atStart(reconciled, readings)
  if (state.hasCluster) yield* warnIfMembersDiffer(membership, state)
  return { store, state, actions, identity, bootstrapMembers, digests, history, disk }
})

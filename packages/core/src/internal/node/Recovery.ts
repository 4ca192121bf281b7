/**
 * Recovers a node's state from its store at startup.
 */
import * as Effect from "effect/Effect"
import { InvalidOptions } from "../../RaftConfig.ts"
import type { Action } from "../consensus/Action.ts"
import * as ClusterCreation from "../consensus/ClusterCreation.ts"
import * as FirstElection from "../consensus/FirstElection.ts"
import * as NodeState from "../consensus/NodeState.ts"
import * as Snapshotting from "../consensus/Snapshotting.ts"
import * as ClusterIdentity from "../model/ClusterIdentity.ts"
import type { Machine } from "../model/Machine.ts"
import { type Membership, allMembers } from "../model/Membership.ts"
import type { NodeId } from "../model/NodeId.ts"
import type { ResolvedConfig } from "../model/ResolvedConfig.ts"
import type { Signature } from "../model/Signature.ts"
import {
  isUsed,
  type StoreOwner,
  type LogStore,
  StorageError,
  DamagedStore,
  RaftStorage
} from "../ports/RaftStorage.ts"
import * as DiskState from "../snapshots/DiskState.ts"
import * as ForcedRecovery from "./ForcedRecovery.ts"
import * as SchemaCheck from "./SchemaCheck.ts"

export interface Options {
  readonly machine: Machine
  readonly owner: StoreOwner
  readonly config: ResolvedConfig
  readonly preferredLeader?: NodeId | undefined
  /** The initial membership, for a cluster that is not created yet. */
  readonly membership: Membership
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
  self: NodeId,
  signatures: ReadonlyArray<Signature>
) {
  const stored = store.recovered.identity ?? (yield* ClusterIdentity.newStore)
  const creation = { self, identity: stored, membership: bootstrapMembers, introductions: new Map() }
  const cluster = stored.cluster ?? ClusterCreation.next(creation) ?? null
  const changed = SchemaCheck.toStore(stored.signatures, signatures)
  const identity = { ...stored, cluster, ...(changed && { signatures: changed }) }
  if (store.recovered.identity === undefined || cluster !== stored.cluster || changed !== undefined)
    yield* store.saveIdentity(identity)
  return identity
})

/** Without an identity, a store with a log could join any cluster. */
const withoutIdentity = (nodeId: NodeId) =>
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
  const [named, current] = [namesOf(configured), namesOf(state.membership)]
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
  const restored = store.recovered.snapshot?.machine
  if (restored !== undefined && restored !== options.machine.name) {
    const detail =
      `the store of node ${owner.nodeId} was restored from a backup of the state machine ${restored}, but this node runs ` +
      `${options.machine.name}. Start the application that made the backup, or restore another one`
    return yield* new InvalidOptions({ option: "directory", detail })
  }
  const signatures = options.machine.signatures()
  if (store.recovered.identity === undefined && isUsed(store.recovered))
    return yield* withoutIdentity(owner.nodeId)
  const disk = yield* DiskState.open(store, options.machine.onDisk)
  const versionOnDisk = disk && (disk.position?.meta.machineVersion ?? 0)
  const incompatible = SchemaCheck.check(store.recovered, signatures, versionOnDisk)
  if (incompatible !== undefined) return yield* incompatible
  const snapshot = yield* ForcedRecovery.complete(store, options.machine, disk)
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
    committed,
    snapshot,
    firstRequestId,
    readings,
    hasCluster: false
  })
  const bootstrapMembers = initial.membership
  const identity = yield* loadIdentity(store, bootstrapMembers, owner.nodeId, signatures)
  if (disk !== undefined) disk.storeId = identity.storeId
  const actions: Array<Action> = []
  const emit = (action: Action) => void actions.push(action)
  const found = identity.cluster ? ClusterCreation.withCluster(initial, identity.cluster, emit) : initial
  const reconciled = Snapshotting.reconcile(found, emit)
  const state = FirstElection.atStart(reconciled, readings)
  if (state.hasCluster) yield* warnIfMembersDiffer(membership, state)
  return { store, state, actions, identity, bootstrapMembers, disk }
})

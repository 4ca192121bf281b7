/**
 * Makes a node that has no cluster part of one. `Handshakes` runs this, and supplies the introductions, in
 * which the peers name their store (data directory) and cluster. The rules are in
 * `consensus/ClusterCreation`; this file saves their decisions, and tells the peers.
 *
 * The progress is in the node's stored `identity.cluster`, so that it survives a restart:
 *
 * 1. It is `null` while the node waits for an introduction from each of the _bootstrap members_, the first
 *    nodes of the new cluster.
 * 2. It has an id, computed from their stores, while the node waits until all have reported the same id.
 * 3. It `isCreated`, and the node may take part in Raft.
 *
 * A node goes straight to step 3 if it is the only bootstrap member, or if it joins an existing cluster.
 * There is no timeout: a node that cannot go on keeps waiting, and logs why.
 */
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import * as ClusterCreation from "../consensus/ClusterCreation.ts"
import * as ErrorText from "../../util/ErrorText.ts"
import { hasJoined } from "../model/ClusterIdentity.ts"
import type { Introduction, StoredCluster, StoredIdentity } from "../model/ClusterIdentity.ts"
import type { Membership } from "../model/Membership.ts"
import type { NodeId } from "../model/NodeId.ts"
import type { StorageError } from "../ports/RaftStorage.ts"
import type { Endpoint, HandshakeRefusal } from "../ports/RaftTransport.ts"

/** A check that must complete before the node helps to create a cluster. See `CreationGuard`. */
type Guard = (report: (reason: string) => void) => Effect.Effect<void>

export interface Options {
  readonly self: NodeId
  /** The initial membership of a new cluster. Its voters are the bootstrap members. */
  readonly membership: Membership
  readonly guard: Guard | undefined
  /** The node has become part of a cluster, and has saved that fact. */
  readonly onCreated: (cluster: StoredCluster) => void
}

/** What `Handshakes` knows about this node and its peers. */
interface Handshakes {
  readonly identity: () => StoredIdentity
  readonly updateIdentity: (
    change: (current: StoredIdentity) => StoredIdentity
  ) => Effect.Effect<void, StorageError>
  /** The latest accepted introduction of each peer, including peers that have disconnected since. */
  readonly introductions: ReadonlyMap<NodeId, Introduction>
  readonly isConnected: (peer: NodeId) => boolean
  /** Why this node and the peer cannot connect, if one of them has refused the other. */
  readonly refusalReason: (peer: NodeId) => string | undefined
}

/** How often a waiting node checks whether it has a new reason to log. */
const warningIntervalMillis = 10_000

export const make = (options: Options, handshakes: Handshakes) => {
  const { membership, self } = options
  const { identity, introductions, isConnected } = handshakes
  /** Opened when something new is known about a peer, and closed before each attempt of `createOrJoin`. */
  const peersChanged = Latch.makeUnsafe(true)
  /**
   * Opened by `onClusterMet`, and never closed. From then on the node can only join a cluster. Otherwise
   * members that have lost their data could create a second cluster beside the existing one.
   */
  const metCluster = Latch.makeUnsafe(false)
  /**
   * The guard's latest report, or why a member of an existing cluster was last refused; whichever is newer.
   */
  let blockedReason: string | null = null

  /** Goes through the steps that the header lists, and returns when the cluster is created. */
  const createOrJoin = Effect.fnUntraced(function* (endpoint: Endpoint) {
    let pendingGuard = options.guard
    while (!isCreated()) {
      peersChanged.closeUnsafe()
      const cluster = ClusterCreation.next(currentCreation())
      if (cluster === undefined) {
        yield* peersChanged.await
        continue
      }
      if (pendingGuard !== undefined && beginsNewCluster(identity(), cluster)) {
        yield* Effect.raceFirst(pendingGuard(onGuardReport), metCluster.await)
        pendingGuard = undefined
        // The peers may have changed while the guard ran, so the rules must decide again.
        continue
      }
      yield* handshakes.updateIdentity((current) => ({ ...current, cluster }))
      if (cluster.isCreated) options.onCreated(cluster)
      // The peers learn of this step from a new introduction, and may be waiting for it.
      yield* endpoint.reintroduce
    }
    yield* Effect.logDebug(`Belongs to cluster ${identity().cluster!.id} from now on`)
  })

  const isCreated = (): boolean => identity().cluster?.isCreated === true

  /**
   * The input for the rules. Until the cluster has an id, disconnected peers are left out, because they may
   * return with a new store, which would give a different id.
   */
  const currentCreation = (): ClusterCreation.Creation => ({
    self,
    hasMetCluster: metCluster.isOpen(),
    identity: identity(),
    membership,
    introductions:
      identity().cluster === null
        ? new Map(Array.from(introductions).filter(([peer]) => isConnected(peer)))
        : introductions
  })

  const onGuardReport = (reason: string): void => {
    blockedReason = `it has no data but is not creating a cluster, because ${reason}`
  }

  /**
   * The bootstrap members that are still needed to create the cluster; empty once it exists, or the node can
   * only join one.
   */
  const missingMembers = (): ReadonlyArray<NodeId> =>
    isCreated() || metCluster.isOpen() ? [] : ClusterCreation.missingBootstrapMembers(currentCreation())

  /** Logs why the node is still waiting, whenever the reason has changed. */
  const warnWhileWaiting = Effect.gen(function* () {
    let previous: string | undefined
    while (true) {
      yield* Effect.sleep(warningIntervalMillis)
      const warning = describeWait()
      if (warning !== undefined && warning !== previous) yield* Effect.logWarning(ErrorText.escape(warning))
      previous = warning
    }
  })

  /** Why the node is waiting, or `undefined` if there is nothing to warn about. */
  const describeWait = (): string | undefined => {
    if (metCluster.isOpen()) return blockedReason ?? undefined
    const missing = missingMembers().map((peer) => `${peer} (${explainMissing(peer)})`)
    if (missing.length === 0) return undefined
    return `The cluster will be created once all bootstrap members have answered; missing: ${missing.join(", ")}`
  }

  const explainMissing = (peer: NodeId): string => {
    const refusalReason = handshakes.refusalReason(peer)
    if (refusalReason !== undefined) return refusalReason
    if (!isConnected(peer)) return "not connected"
    return "it is not creating a cluster. If it is waiting for a restore, start this node on a new, empty directory, and keep the current one"
  }

  return {
    /**
     * Ends when the node belongs to a created cluster, which may be at once. Fails if it cannot save its
     * identity.
     */
    run: (endpoint: Endpoint) =>
      Effect.raceFirst(createOrJoin(endpoint), warnWhileWaiting).pipe(
        Effect.when(Effect.sync(() => !isCreated()))
      ),
    /**
     * Call it when an introduction has changed, or a peer has reconnected. It may resume `run` before it
     * returns.
     */
    onPeersChanged: (): void => {
      peersChanged.openUnsafe()
    },
    /**
     * Call it when an introduction shows an existing cluster that this node may join, or that expects it.
     * `refusal` is why the two nodes cannot connect, if they cannot. It may resume `run` before it returns.
     */
    onClusterMet: (refusal: HandshakeRefusal | undefined): void => {
      if (refusal !== undefined) blockedReason = refusal.detail
      metCluster.openUnsafe()
    },
    isCreated,
    missingMembers,
    /**
     * Why a node without a cluster is not creating one: the guard's latest report, or why it cannot join the
     * existing cluster that it has found.
     */
    blockedReason: (): string | null => (isCreated() ? null : blockedReason)
  }
}

/**
 * Whether storing `cluster` would be this node's first step in creating a cluster, as opposed to joining one.
 */
const beginsNewCluster = (identity: StoredIdentity, cluster: StoredCluster): boolean =>
  identity.cluster === null && !hasJoined({ ...identity, cluster })

/**
 * The handshake at the beginning of each connection. From the peers' introductions a node learns whether to accept
 * their messages, at which addresses they listen, and when its cluster is created. The rules are in
 * consensus/ClusterCreation.
 */
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Latch from "effect/Latch"
import * as Option from "effect/Option"
import * as ClusterIdentity from "../model/ClusterIdentity.ts"
import type { ClusterId, Introduction, StoredCluster, StoredIdentity } from "../model/ClusterIdentity.ts"
import * as ClusterCreation from "../consensus/ClusterCreation.ts"
import * as Configurations from "../consensus/Configurations.ts"
import type { NodeState } from "../consensus/NodeState.ts"
import * as Membership from "../model/Membership.ts"
import type { PeerAddress } from "../model/Membership.ts"
import type { NodeId } from "../model/NodeId.ts"
import type { RaftStatus } from "../model/RaftStatus.ts"
import type { SnapshotMeta } from "../model/Snapshot.ts"
import { DuplicateNode } from "../RaftError.ts"
import type { LogStore, StorageError } from "../ports/RaftStorage.ts"
import type { Endpoint, HandshakeRefusal } from "../ports/RaftTransport.ts"

export interface Handshakes {
  readonly introduce: (peer: NodeId) => string
  readonly onIntroduced: (
    peer: NodeId,
    encoded: string,
    isAlsoConnected?: boolean
  ) => HandshakeRefusal | undefined
  readonly onPeerLost: (peer: NodeId) => void
  readonly onPeerFound: (peer: NodeId) => void
  readonly onRefused: (peer: NodeId, detail: string) => void
  /**
   * Whether messages of a peer are accepted: both nodes must belong to the same created cluster. A dropped message can
   * show that the cluster was created; this node then stores that.
   */
  readonly acceptsMessagesFrom: (peer: NodeId) => boolean
  /** Peers that are not connected because one of the two nodes refuses the other. */
  readonly refusals: () => RaftStatus["refusals"]
  readonly clusterId: () => ClusterId | null
  /** The founding members without which the cluster cannot be created; empty when it is created. */
  readonly missingFounders: () => ReadonlyArray<NodeId>
  /**
   * Stores the cluster's identity when it is known, sends it to the peers, and lets new members join. Fails if a peer
   * is connected with another process that has this node's id.
   */
  readonly run: (endpoint: Endpoint) => Effect.Effect<never, StorageError | DuplicateNode>
}

export interface Options {
  readonly self: NodeId
  readonly identity: StoredIdentity
  /** A random number, so that no earlier run of the node has used it. */
  readonly runId: number
  /** Where this process is reached, for messages. */
  readonly location: string
  readonly machineName: string
  /** The initial membership of a new cluster. */
  readonly membership: Membership.Membership
  /** The address of this node, if it was configured. */
  readonly address: PeerAddress | null
  readonly state: () => NodeState
  readonly store: LogStore
  /** A peer has introduced itself with this address. */
  readonly onAddress: (peer: NodeId, address: PeerAddress) => void
  /** The node has become part of a cluster. */
  readonly onCreated: (cluster: StoredCluster) => void
}

interface Newcomer extends ClusterCreation.Meeting {
  readonly storeId: ClusterIdentity.StoreId
  isAdmitted: boolean
}

interface Refused {
  readonly detail: string
  /** What the peer was to this node at the time of the refusal. */
  readonly relation: Introduction["peerIs"]
}

/** The refused peers that are remembered. Any program can connect, each time with another id. */
const maxRefused = 100

/** How often a node logs which founding members are missing. */
const reportMillis = 10_000

export const make = (options: Options): Handshakes => {
  const { address, membership, runId, self, state, store } = options
  const changed = Latch.makeUnsafe(true)
  const introductions = new Map<NodeId, Introduction>()
  /** Peers of this leader that belong to no cluster yet. */
  const newcomers = new Map<NodeId, Newcomer>()
  const hasNewcomers = Latch.makeUnsafe(false)
  /** Peers that have disconnected. */
  const disconnected = new Set<NodeId>()
  const refused = new Map<NodeId, Refused>()
  /** Peers of the same created cluster. This makes the check of each message a single lookup. */
  const acceptedPeers = new Set<NodeId>()
  const duplicate = Deferred.makeUnsafe<never, DuplicateNode>()
  let identity = options.identity

  const introductionTo = (peer: NodeId): Introduction => ({
    storeId: identity.storeId,
    runId,
    location: options.location,
    machineName: options.machineName,
    cluster: identity.cluster && { id: identity.cluster.id, isCreated: identity.cluster.isCreated },
    founders: ClusterCreation.foundersOf(membership),
    restoredFrom: identity.cluster?.isCreated === true ? null : originOf(state().snapshot),
    peerIs: relationOf(state(), peer),
    isLeader: state().role._tag === "Leader",
    admits: newcomers.get(peer)?.isAdmitted === true ? newcomers.get(peer)!.storeId : null,
    term: state().currentTerm,
    committedConfigurationIndex: lastCommittedAndLater(state())[0]!.index,
    address
  })

  const onIntroduced: Handshakes["onIntroduced"] = (peer, encoded, isAlsoConnected = false) => {
    const received = Option.getOrUndefined(ClusterIdentity.decodeIntroduction(encoded))
    if (received === undefined)
      return {
        detail: `node ${peer} sent no valid introduction: it may run another version of this program`,
        isTemporary: false
      }
    const introduction = newerOf(introductions.get(peer), received)
    const refusal = ClusterCreation.refusalOf(
      { nodeId: self, introduction: introductionTo(peer) },
      { nodeId: peer, introduction }
    )
    const connected = isAlsoConnected ? introductions.get(peer) : undefined
    // The connected process stays a peer, whatever another one with its id introduces itself as.
    if (connected !== undefined && connected.runId !== introduction.runId)
      return (
        refusal ??
        ClusterCreation.secondProcess(
          { nodeId: peer, introduction: connected },
          { nodeId: peer, introduction }
        )
      )
    if (refusal === undefined) {
      introductions.set(peer, introduction)
      disconnected.delete(peer)
      refused.delete(peer)
    } else {
      introductions.delete(peer)
      if (!refusal.isTemporary) refuse(peer, refusal.detail)
    }
    if (refusal === undefined && introduction.address !== null) options.onAddress(peer, introduction.address)
    updateAcceptedPeers(peer)
    // Last, because these two can resume fibers that call this function again.
    changed.openUnsafe()
    if (refusal === undefined) meet(peer, introduction)
    return refusal
  }

  const meet = (peer: NodeId, { cluster, storeId }: Introduction): void => {
    const { currentTerm, role } = state()
    if (cluster !== null || role._tag !== "Leader") return void newcomers.delete(peer)
    newcomers.set(peer, { storeId, term: currentTerm, round: role.round, isAdmitted: false })
    hasNewcomers.openUnsafe()
  }

  /** Lets newcomers join as soon as a quorum has confirmed that this node leads. */
  const admitNewcomers = Effect.fnUntraced(function* (endpoint: Endpoint) {
    while (true) {
      yield* Latch.await(hasNewcomers)
      // The transport that reports the meeting has to finish with it first, or `reintroduce` would leave the peer out.
      yield* Effect.yieldNow
      const waiting = Array.from(newcomers.values()).filter(({ isAdmitted }) => !isAdmitted)
      const admitted = waiting.filter((newcomer) => ClusterCreation.hasLedSince(state(), newcomer))
      for (const newcomer of admitted) newcomer.isAdmitted = true
      if (admitted.length > 0) yield* endpoint.reintroduce
      if (admitted.length === waiting.length) hasNewcomers.closeUnsafe()
      else yield* Effect.sleep(state().config.heartbeatIntervalMillis)
    }
  })

  const refuse = (peer: NodeId, detail: string): void => {
    refused.delete(peer)
    refused.set(peer, { detail, relation: relationOf(state(), peer) })
    const [oldest] = refused.keys()
    if (refused.size > maxRefused) refused.delete(oldest!)
  }

  /** Why a peer is refused. A refusal expires when the peer is added or removed. */
  const refusalOf = (peer: NodeId): string | undefined => {
    const refusal = refused.get(peer)
    return refusal?.relation === relationOf(state(), peer) ? refusal.detail : undefined
  }

  const updateAcceptedPeers = (peer: NodeId): void => {
    const { cluster } = identity
    if (cluster?.isCreated === true && introductions.get(peer)?.cluster?.id === cluster.id)
      acceptedPeers.add(peer)
    else acceptedPeers.delete(peer)
  }

  const acceptsMessagesFrom = (peer: NodeId): boolean => {
    if (acceptedPeers.has(peer)) return true
    const introduction = introductions.get(peer)
    // A peer sends messages only after its cluster was created, so this message proves that it was. This node must first store
    // that, so it drops the message, and the peer repeats it.
    if (
      introduction?.cluster &&
      introduction.cluster.id === identity.cluster?.id &&
      !introduction.cluster.isCreated
    ) {
      introductions.set(peer, { ...introduction, cluster: { ...introduction.cluster, isCreated: true } })
      changed.openUnsafe()
    }
    return false
  }

  /** A disconnected peer may return with a new store, unless it has stored the cluster's id. */
  const creation = () => ({
    self,
    identity,
    membership,
    introductions:
      identity.cluster === null
        ? new Map(Array.from(introductions).filter(([peer]) => !disconnected.has(peer)))
        : introductions
  })

  const missingFounders = (): ReadonlyArray<NodeId> =>
    identity.cluster?.isCreated === true ? [] : ClusterCreation.missingFounders(creation())

  const create = Effect.fnUntraced(function* (endpoint: Endpoint) {
    while (identity.cluster?.isCreated !== true) {
      changed.closeUnsafe()
      const cluster = ClusterCreation.next(creation())
      if (cluster === undefined) {
        yield* Latch.await(changed)
        continue
      }
      const isFirst = identity.cluster === null
      yield* store.saveIdentity({ ...identity, cluster })
      identity = { ...identity, cluster }
      for (const peer of introductions.keys()) updateAcceptedPeers(peer)
      if (cluster.isCreated) options.onCreated(cluster)
      if (isFirst) yield* endpoint.reintroduce
    }
    yield* Effect.logDebug(`Belongs to cluster ${identity.cluster.id} from now on`)
  })

  let reported = ""
  const report = Effect.suspend(() => {
    const missing = missingFounders()
    const text = missing.length === 0 ? "" : describe(missing, refusalOf)
    if (text === reported) return Effect.void
    reported = text
    return Effect.logWarning(text)
  })

  return {
    introduce: (peer) => ClusterIdentity.encodeIntroduction(introductionTo(peer)),
    onIntroduced,
    onPeerLost: (peer) => {
      disconnected.add(peer)
    },
    onPeerFound: (peer) => {
      if (disconnected.delete(peer)) changed.openUnsafe()
    },
    onRefused: (peer, detail) => {
      refuse(peer, detail)
      // A node that joins knows no members yet.
      const isJoining = state().membership.voters.length === 0
      const isMember = isJoining || relationOf(state(), peer) !== "Unknown"
      if (isMember && ClusterCreation.isSecondProcess({ runId }, detail))
        Deferred.doneUnsafe(duplicate, Exit.fail(new DuplicateNode({ detail })))
    },
    acceptsMessagesFrom,
    refusals: () =>
      Array.from(refused.keys()).flatMap((nodeId) => {
        const reason = refusalOf(nodeId)
        return reason === undefined ? [] : [{ nodeId, reason }]
      }),
    clusterId: () => identity.cluster?.id ?? null,
    missingFounders,
    run: (endpoint) =>
      Effect.raceAllFirst([
        create(endpoint),
        Effect.forever(Effect.andThen(Effect.sleep(reportMillis), report)),
        Deferred.await(duplicate)
      ]).pipe(
        Effect.when(Effect.sync(() => identity.cluster?.isCreated !== true)),
        Effect.andThen(Effect.raceFirst(admitNewcomers(endpoint), Deferred.await(duplicate)))
      )
  }
}

/**
 * Of two introductions by one run of a peer, the one with a cluster was sent later. They can arrive in the other order if both
 * nodes dialled at the same time, because a hello may be under way while the cluster is created over the other connection.
 */
const newerOf = (known: Introduction | undefined, received: Introduction): Introduction =>
  known?.runId === received.runId && known.cluster !== null && received.cluster === null ? known : received

const lastCommittedAndLater = ({ commitIndex, configurations }: NodeState) =>
  Configurations.lastCommittedAndLater(configurations, commitIndex)

/** A peer counts as a voter while any configuration that may stay in effect contains its vote. */
const relationOf = (state: NodeState, peer: NodeId): Introduction["peerIs"] => {
  if (lastCommittedAndLater(state).some(({ membership }) => Membership.isVoter(membership, peer)))
    return "Voter"
  return Membership.isMember(state.membership, peer) ? "Learner" : "Unknown"
}

const describe = (missing: ReadonlyArray<NodeId>, refusalOf: (peer: NodeId) => string | undefined): string =>
  "The cluster is created when all founding members have answered; missing: " +
  missing.map((nodeId) => `${nodeId} (${refusalOf(nodeId) ?? "not connected"})`).join(", ")

/** With the index, because members can be restored from one backup to different indexes. */
const originOf = (snapshot: SnapshotMeta | undefined): string | null =>
  snapshot === undefined ? null : `${snapshot.id} at index ${snapshot.lastIndex}`

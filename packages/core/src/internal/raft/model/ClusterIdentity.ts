/**
 * The id of a cluster, which distinguishes clusters even if they have the same name.
 *
 * Every new store gets a random id. The id of a new cluster is computed from the store ids of its bootstrap
 * members when they have all exchanged them (see consensus/ClusterCreation). Each member stores both ids, and
 * sends them at the beginning of each connection.
 */
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import * as Entropy from "../../util/Entropy.ts"
import { withApplicationFields } from "./ApplicationFields.ts"
import { LogIndex } from "./LogIndex.ts"
import { Membership, PeerAddress } from "./Membership.ts"
import { isId, NodeId, StoreId } from "./NodeId.ts"

/**
 * Identifies one cluster. Nodes of different clusters refuse each other.
 *
 * @since 0.1.0
 * @category models
 */
export const ClusterId = Schema.String.check(isId).pipe(Schema.brand("effect-raft/ClusterId"))
export type ClusterId = typeof ClusterId.Type

/** What a store records about its cluster. */
export const StoredCluster = Schema.Struct({
  id: ClusterId,
  /**
   * Whether all bootstrap members have stored the id. Until then the node neither votes nor starts elections.
   */
  isCreated: Schema.Boolean,
  /**
   * The members with which the cluster was created. They apply until the log or a snapshot contains a newer
   * membership.
   */
  membership: Membership
})
export type StoredCluster = typeof StoredCluster.Type

/** `leader` lacked some of the entries up to `index`, which are committed and durable on this node. */
export const Contradiction = Schema.Struct({ leader: NodeId, index: LogIndex })
export type Contradiction = typeof Contradiction.Type

/**
 * What a store contains besides the log and snapshots. The application may add fields.
 *
 * @since 0.1.0
 * @category models
 */
export const StoredIdentity = withApplicationFields({
  storeId: StoreId,
  /** `null` while the node belongs to no cluster. */
  cluster: Schema.NullOr(StoredCluster),
  /** Present while the node keeps committed entries that a leader lacks. */
  contradiction: Schema.optionalKey(Contradiction),
  /** Every state machine that the node has run. Empty for a node of the `Raft` service. */
  machines: Schema.optionalKey(Schema.Array(withApplicationFields({ name: Schema.String })))
})
export type StoredIdentity = typeof StoredIdentity.Type

/** Whether a store belongs to a cluster that was created without it. */
export const hasJoined = ({ cluster, storeId }: StoredIdentity): boolean =>
  cluster !== null && !cluster.membership.voters.some((voter) => voter.storeId === storeId)

/** What a node sends to a peer at the beginning of a connection. */
export const Introduction = Schema.Struct({
  storeId: StoreId,
  /**
   * A random number drawn each time the node starts. It differs between two processes that use copies of one
   * store.
   */
  runId: Schema.Natural,
  /** Where this process can be reached, for use in error messages. */
  location: Schema.String,
  /**
   * The state machines that this node runs, each with one Schema hash per version; `null` matches any hash.
   */
  machines: Schema.Array(
    Schema.Struct({ name: Schema.String, signatureHashes: Schema.Array(Schema.NullOr(Schema.Natural)) })
  ),
  cluster: Schema.NullOr(StoredCluster),
  /** The bootstrap members that this node expects, sorted by id; empty if it joins an existing cluster. */
  bootstrapMembers: Schema.Array(NodeId),
  /**
   * The id and index of the snapshot from which the node was restored; `null` for a node that started empty.
   */
  restoredFrom: Schema.NullOr(Schema.String),
  /**
   * Whether the receiver's id is a member in a configuration that is, or may again be, in effect on this
   * node.
   */
  isPeerMember: Schema.Boolean,
  /** The address at which this node expects the receiver; absent if the receiver is not one of its peers. */
  peerAddress: Schema.optionalKey(PeerAddress),
  isLeader: Schema.Boolean,
  /** The current address of the node, if it was configured. */
  address: Schema.NullOr(PeerAddress)
})
export type Introduction = typeof Introduction.Type

const introductionCodec = Schema.fromJsonString(Schema.toCodecJson(Introduction))
export const encodeIntroduction = Schema.encodeSync(introductionCodec)
export const decodeIntroduction = Schema.decodeOption(introductionCodec)

/**
 * The identity of a new store.
 *
 * @since 0.1.0
 * @category constructors
 */
export const newStore: Effect.Effect<StoredIdentity> = Effect.map(Entropy.current, ({ drawSeed }) => ({
  storeId: StoreId.make(drawSeed()),
  cluster: null
}))

/**
 * The id of the cluster that these stores create: the XOR of their ids. It is random, because the ids are,
 * and a different store gives a different cluster id.
 *
 * @since 0.1.0
 * @category functions
 */
export const clusterIdOf = (stores: Iterable<StoreId>): ClusterId => {
  let sum = 0n
  for (const store of stores) sum ^= BigInt(`0x${store}`)
  return ClusterId.make(sum.toString(16).padStart(32, "0"))
}

/**
 * The first characters of an id, for logs and error messages.
 *
 * @since 0.1.0
 * @category functions
 */
export const short = (id: ClusterId | StoreId): string => id.slice(0, 8)

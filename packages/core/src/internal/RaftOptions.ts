/**
 * The options of a node and their validation. Everything is validated before the node opens its storage or transport.
 */
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import { RaftConfig } from "../RaftConfig.ts"
import { type Membership, none, ofVoters, type PeerAddress } from "./model/Membership.ts"
import { ClusterName, GroupId, NodeId } from "./model/NodeId.ts"
import type * as Node from "./node/Node.ts"

/** The options of `Raft.layer`. */
export interface Options {
  /** Must be one of `members`, unless the node joins an existing cluster. */
  readonly nodeId: string
  /**
   * The first voters of a new cluster: their ids, and the addresses at which their peers connect to them. Must be the
   * same on every node. Once the cluster is created, its log determines the members, and this option only their current
   * addresses.
   */
  readonly members?: Readonly<Record<string, PeerAddress>>
  /** The current address of this node for its peers. Default: from `members`, or else from the log. */
  readonly address?: PeerAddress
  /**
   * Instead of `members`: the node joins an existing cluster. It waits until the leader of a cluster, to which it was
   * added with `changeMembership`, sends it the log. Until then it serves no requests and starts no elections.
   */
  readonly join?: boolean
  /** A readable name. Nodes with different cluster names refuse each other. Default: "effect-raft". */
  readonly clusterName?: string
  /** The name of the group, if the program runs several. Must be the same on every node. Default: "default". */
  readonly groupId?: string
  readonly config?: (typeof RaftConfig)["~type.make.in"]
  /** Information about this node for its peers, such as the URL of its HTTP API. */
  readonly attributes?: Readonly<Record<string, string>>
}

/** The options of a node are invalid. Nothing was started. */
export class InvalidOptions extends Schema.TaggedError<InvalidOptions>()("InvalidOptions", {
  option: Schema.String,
  detail: Schema.String
}) {
  override get message() {
    return `${this.option}: ${this.detail}`
  }
}

/** The validated options, as `Wiring` needs them. */
export type Checked = Omit<Node.Options<never, never, never>, "machine">

/** Validates all options before anything is started. */
export const check = (options: Options): Effect.Effect<Checked, InvalidOptions> =>
  Effect.gen(function* () {
    const nodeId = yield* decode("nodeId", NodeId, options.nodeId)
    const config = yield* Effect.mapError(
      RaftConfig.makeEffect(options.config ?? {}),
      (issue) => new InvalidOptions({ option: "config", detail: new Schema.SchemaError(issue).message })
    )
    const addresses = new Map(Object.entries(options.members ?? {}))
    return {
      nodeId,
      clusterName: yield* decode("clusterName", ClusterName, options.clusterName ?? "effect-raft"),
      groupId: yield* decode("groupId", GroupId, options.groupId ?? "default"),
      membership: yield* foundersOf(options, nodeId),
      addresses,
      address: options.address ?? addresses.get(nodeId) ?? null,
      config,
      attributes: options.attributes ?? {}
    }
  })

/** The initial membership of a new cluster; empty for a node that joins an existing one. */
const foundersOf = (options: Options, nodeId: NodeId): Effect.Effect<Membership, InvalidOptions> =>
  Effect.gen(function* () {
    const members = options.members ?? {}
    const names = Object.keys(members)
    const invalid = (detail: string) => new InvalidOptions({ option: "members", detail })
    if (options.join === true && names.length > 0)
      return yield* invalid(
        "a node that joins a cluster (join: true) gets its members from the leader; leave them out"
      )
    if (options.join === true) return none
    if (names.length === 0)
      return yield* invalid("list the members of a new cluster, or set join: true to join an existing one")
    for (const name of names) yield* decode("members", NodeId, name)
    if (!names.includes(nodeId)) return yield* invalid(`${nodeId} is not one of them (${names.join(", ")})`)
    return ofVoters(members)
  })

const decode = <A>(option: string, schema: Schema.ConstraintDecoder<A>, value: string) =>
  Effect.mapError(
    Schema.decodeUnknownEffect(schema)(value),
    (error) => new InvalidOptions({ option, detail: `invalid value "${value}": ${error.message}` })
  )

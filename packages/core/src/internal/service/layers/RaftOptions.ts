/**
 * The options of a node and their validation. Everything is validated before the node opens its storage or transport.
 */
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import { InvalidOptions } from "../../../RaftConfig.ts"
import { decodeOption, toNumbers } from "../../util/Options.ts"
import { messageOf } from "../../../RaftError.ts"
import type * as RaftNode from "../../../RaftNode.ts"
import { ResolvedConfig } from "../../raft/model/ResolvedConfig.ts"
import { type Membership, none, ofVoters } from "../../raft/model/Membership.ts"
import { ClusterName, GroupId, NodeId } from "../../raft/model/NodeId.ts"
import type * as Host from "../../machines/host/Host.ts"
import type { Machine } from "../../machines/definition/Machine.ts"

/** The options of a node, after the durations and sizes in its `config` were converted to numbers. */
export interface Options extends Omit<RaftNode.Options, "config"> {
  readonly config?: (typeof ResolvedConfig)["~type.make.in"]
}

/** The Schema of each option. `config` has its own, `ResolvedConfig`. */
export const schemas = {
  nodeId: NodeId,
  members: Schema.optional(Schema.Record(Schema.String, Schema.String)),
  address: Schema.optional(Schema.String),
  join: Schema.optional(Schema.Boolean),
  clusterName: Schema.optional(ClusterName),
  groupId: Schema.optional(GroupId),
  preferredLeader: Schema.optional(NodeId),
  config: Schema.optional(Schema.ObjectKeyword),
  attributes: Schema.optional(Schema.Record(Schema.String, Schema.String)),
  release: Schema.optional(
    Schema.String.check(Schema.isPattern(/^[ -~]{1,64}$/, { expected: "1 to 64 printable ASCII characters" }))
  ),
  exactlyOnce: Schema.optional(Schema.Boolean),
  acceptHistory: Schema.optional(Schema.Boolean)
} satisfies Record<keyof RaftNode.Options, Schema.Top>

/** The validated options, as `Wiring` needs them. */
export type Checked = Omit<Host.Options, "machines">

/** A snapshot of a state on disk is only an fsync, but a follower that the log no longer reaches needs a whole copy. */
const defaultsOnDisk = {
  snapshotEveryBytes: 8 * 1024 * 1024,
  snapshotTrailingEntries: 250_000,
  snapshotTrailingBytes: 32 * 1024 * 1024
}

/** Validates the list of a node's state machines. */
export const checkMachines = Effect.fnUntraced(function* (machines: ReadonlyArray<Machine>) {
  const invalid = (detail: string) => new InvalidOptions({ option: "machines", detail })
  if (machines.length === 0 || machines.length > maxMachines)
    return yield* invalid(`expected 1 to ${maxMachines} state machines, got ${machines.length}`)
  for (const [at, { id, name, validate }] of machines.entries()) {
    const other = machines.slice(0, at).find((earlier) => earlier.id === id)?.name
    if (other === name) return yield* invalid(`${name} is in the list twice; list only its newest version`)
    if (other !== undefined)
      return yield* invalid(`the names ${other} and ${name} have the same hash; rename one`)
    yield* Effect.try({
      try: validate,
      // Its stack would show only the library.
      catch: (cause) =>
        Object.assign(new InvalidOptions({ option: name, detail: messageOf(cause) }), { stack: "" })
    })
  }
  const onDisk = machines.filter((machine) => machine.onDisk !== undefined).map(({ name }) => name)
  if (onDisk.length > 1)
    return yield* invalid(
      `${onDisk.join(" and ")} keep their states on disk, but only one machine of a node can. Put their tables into one machine`
    )
})

/** Handshakes and the metadata of snapshots name all of them, and have a limited size. */
const maxMachines = 32

/** The settings that are options in `RaftConfig`. */
export const configNames: ReadonlyArray<keyof typeof ResolvedConfig.fields> = [
  "electionTimeoutMillis",
  "heartbeatIntervalMillis",
  "leaseReads",
  "maxClockDriftPercent",
  "maxUncommittedBytes",
  "maxCommandBytes",
  "snapshotEveryEntries",
  "snapshotEveryBytes",
  "snapshotTrailingEntries",
  "requestTimeoutMillis",
  "sessionTimeoutMillis",
  "consistencyCheckIntervalMillis",
  "maxMachineVersion",
  "diskQuotaBytes",
  "memoryQuotaBytes",
  "maxLiveQueryBytes"
]

/** Converts the `config` of a node to numbers. */
export const toConfig = (config: RaftNode.Options["config"]) =>
  Effect.andThen(decodeOption("config", schemas.config, config), toNumbers(config ?? {}, configNames))

/** Validates all options before anything is started. */
export const check = (options: Options, isOnDisk = false): Effect.Effect<Checked, InvalidOptions> =>
  Effect.gen(function* () {
    for (const [option, schema] of Object.entries(schemas))
      yield* decodeOption<unknown>(option, schema, options[option as keyof Options])
    const { nodeId } = options
    const config = yield* Effect.mapError(
      ResolvedConfig.makeEffect({ ...(isOnDisk && defaultsOnDisk), ...options.config }),
      (issue) =>
        new InvalidOptions({ option: "config", detail: publicNames(new Schema.SchemaError(issue).message) })
    )
    const addresses = new Map(Object.entries(options.members ?? {}))
    return {
      nodeId,
      clusterName: options.clusterName ?? "effect-raft",
      groupId: options.groupId ?? "default",
      preferredLeader: options.preferredLeader,
      membership: yield* toBootstrapMembership(options, nodeId),
      addresses,
      address: options.address ?? addresses.get(nodeId) ?? null,
      config,
      acceptHistory: options.acceptHistory,
      release: options.release,
      attributes: options.attributes ?? {}
    }
  })

const publicNames = (message: string): string => message.replaceAll("Millis", "")

/** The initial membership of a new cluster; empty for a node that joins an existing one. */
const toBootstrapMembership = (options: Options, nodeId: NodeId): Effect.Effect<Membership, InvalidOptions> =>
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
    for (const name of names) yield* decodeOption("members", NodeId, name)
    if (!names.includes(nodeId)) return yield* invalid(`${nodeId} is not one of them (${names.join(", ")})`)
    return ofVoters(members)
  })

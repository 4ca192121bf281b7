/**
 * Turns the options that a test passes to `RaftTest.make`, `makeService` or `makeOnDisk` into the _settings_
 * of its cluster, which are the options of `TestNodes`. A bad option fails with `InvalidOptions`.
 *
 * Clusters that run `beside` each other share a `Testbed`, and with it their seed and their trace.
 */
import { GroupId } from "@effect-raft/core/Identity"
import { InvalidOptions } from "@effect-raft/core/RaftConfig"
import { MachineConfig, NodeOptions, OptionSchema, type RaftOptions } from "@effect-raft/core/unstable"
import * as Effect from "effect/Effect"
import * as Predicate from "effect/Predicate"
import * as Schema from "effect/Schema"
import * as LinkFaults from "../network/LinkFaults.ts"
import type { ClusterOptions } from "./ClusterControl.ts"
import type { Testbed } from "./Testbed.ts"
import type * as TestNodes from "./TestNodes.ts"

/** Validates the common options. Each kind of cluster extends this Schema with its own. */
export const schema = OptionSchema.struct<ClusterOptions>()({
  size: OptionSchema.count(3),
  spares: OptionSchema.withDefault(OptionSchema.integer(0), 0),
  preferredLeader: NodeOptions.schema.fields.preferredLeader,
  seed: Schema.optional(Schema.String),
  timeoutScale: OptionSchema.withDefault(OptionSchema.integer(1, 100_000), 1),
  network: OptionSchema.withDefault(LinkFaults.schema, {}),
  disk: Schema.optional(
    OptionSchema.opaque("a disk, such as one from Faults.makeMemoryDisk", Predicate.hasProperty("storage"))
  ),
  trace: Schema.optional(Schema.Boolean),
  groupId: Schema.optional(GroupId),
  beside: Schema.optional(OptionSchema.opaque("another test cluster", Predicate.hasProperty("~testbed")))
})

/**
 * Validates a cluster's options, and converts the common ones and `config` to those of `TestNodes`.
 * `optionsSchema` describes all options of this kind of cluster. Fails with `InvalidOptions`.
 */
export const toSettings = Effect.fnUntraced(function* (
  optionsSchema: Schema.Codec<typeof schema.Type & Pick<RaftOptions.Options, "config">, unknown>,
  options: ClusterOptions
) {
  const { config, network, preferredLeader, size, spares, timeoutScale } = yield* OptionSchema.decode(
    optionsSchema,
    options
  )
  const { disk, groupId, seed = "1", trace = true } = options
  // Without `beside`, `TestNodes` makes a new testbed.
  const testbed = options.beside && (yield* joinTestbed(options.beside["~testbed"] as Testbed, options))
  const settings: TestNodes.Options = {
    size,
    spares,
    groupId,
    testbed,
    seed: testbed?.seed ?? seed,
    trace,
    config: scaleTimeouts(config, timeoutScale),
    optionsOf: () => ({ preferredLeader }),
    timeoutScale,
    network,
    ...(disk !== undefined && { disk })
  }
  return settings
})

/** Applies `timeoutScale` to the timeouts in `config`, or to their defaults where `config` has none. */
const scaleTimeouts = (config: RaftOptions.Options["config"], scale: number) => {
  if (scale === 1) return config
  const defaults = new MachineConfig({})
  return {
    ...config,
    heartbeatIntervalMillis: scale * (config?.heartbeatIntervalMillis ?? defaults.heartbeatIntervalMillis),
    electionTimeoutMillis: scale * (config?.electionTimeoutMillis ?? defaults.electionTimeoutMillis),
    requestTimeoutMillis: scale * (config?.requestTimeoutMillis ?? defaults.requestTimeoutMillis),
    sessionTimeoutMillis: scale * (config?.sessionTimeoutMillis ?? defaults.sessionTimeoutMillis)
  }
}

/** Returns the testbed of the cluster in `beside`, after checking that the new cluster can share it. */
const joinTestbed = Effect.fnUntraced(function* (testbed: Testbed, { groupId, seed, trace }: ClusterOptions) {
  const invalid = (option: string, detail: string) => new InvalidOptions({ option, detail })
  // Every cluster has a node n1, so the address of that node tells which groups the testbed already has.
  const hasClusterWithoutGroup = testbed.hosts.has("n1")
  const isGroupTaken = testbed.hosts.has(`${groupId}/n1`)
  if (groupId === undefined || hasClusterWithoutGroup || isGroupTaken)
    return yield* invalid(
      "groupId",
      "clusters that run beside each other each need their own, including the first"
    )
  if (seed !== undefined && seed !== testbed.seed)
    return yield* invalid(
      "seed",
      `a cluster beside another shares that cluster's seed, "${testbed.seed}"; leave it out`
    )
  if (trace !== undefined && trace !== testbed.trace.isOn)
    return yield* invalid("trace", "a cluster beside another shares that cluster's trace; leave it out")
  return testbed
})

/**
 * What the public test clusters have in common: their settings, and the control of nodes, network, disks and
 * time.
 */
import { GroupId } from "@effect-raft/core/Identity"
import { InvalidOptions } from "@effect-raft/core/RaftConfig"
import type { StartError } from "@effect-raft/core/RaftNode"
import { MachineConfig, NodeOptions, OptionSchema, type RaftOptions } from "@effect-raft/core/unstable"
import type * as Context from "effect/Context"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Predicate from "effect/Predicate"
import * as Schema from "effect/Schema"
import type { Fate, FaultyDisk } from "../disk/FaultyDisk.ts"
import { show } from "../invariants/Difference.ts"
import * as LinkFaults from "../network/LinkFaults.ts"
import type { LinkSettings } from "../network/Presets.ts"
import type { AnyNodes, NotReached } from "./Nodes.ts"
import type { Testbed } from "./Testbed.ts"
import type * as TestNodes from "./TestNodes.ts"

/**
 * The settings common to every kind of cluster; all are optional.
 *
 * @since 0.1.0
 * @category models
 */
export interface ClusterOptions {
  /** The number of members, with the ids n1, n2, … Default: 3. */
  readonly size?: number | undefined
  /** The number of extra nodes, which wait to be added at the address `memory:<id>`. Default: 0. */
  readonly spares?: number | undefined
  /** The `preferredLeader` of every node: an id, or a list of ids, best first. Default: none. */
  readonly preferredLeader?: string | ReadonlyArray<string> | undefined
  /** The source of all randomness: the same seed gives the same run. Default: "1". */
  readonly seed?: string | undefined
  /**
   * Makes the cluster's own timeouts this many times longer, for a test that advances hours or days. Every
   * heartbeat costs CPU time, and an hour has 36,000 of them; with 100 it has 360. It multiplies
   * `heartbeatInterval`, `electionTimeout`, `requestTimeout`, `sessionTimeout` and the default of `within`,
   * but not your machines' timers. A whole number up to 100,000. Default: 1.
   */
  readonly timeoutScale?: number | undefined
  /** The initial settings of all links. Default: `Faults.reliable`. */
  readonly network?: LinkSettings | undefined
  /** The nodes' disks. Default: `Faults.makeMemoryDisk()`. */
  readonly disk?: FaultyDisk | undefined
  /** Whether to record a trace, which costs time and memory in a long run. Default: true. */
  readonly trace?: boolean | undefined
  /**
   * The Raft group. A node's address, in the trace and on the `Network`, is then `<groupId>/n1` instead of
   * `n1`. Default: none.
   */
  readonly groupId?: string | undefined
  /**
   * Another cluster in this test, whose `seed` and `trace` this one shares. Their services can call each
   * other, and a failure in one aborts pending waits in both. Each needs its own `groupId`. Default: none.
   */
  readonly beside?: Pick<ClusterControl, "~testbed"> | undefined
}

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
 * Controls a cluster's nodes, network, disks and clock. `E` is the error of the layer that runs in each node,
 * which is called `app` here.
 *
 * @since 0.1.0
 * @category models
 */
export interface ClusterControl<E = never> {
  /** The ids of all nodes: the bootstrap members, followed by the `spares`. */
  readonly nodeIds: ReadonlyArray<string>

  /**
   * Starts a stopped node with the contents of its disk. If a majority is running, it waits until `app` is
   * built, and fails if building it fails.
   */
  readonly start: (nodeId: string) => Effect.Effect<void, StartError | E>
  /**
   * Stops a node gracefully: `app` closes first, and then the node transfers leadership if it is the leader.
   * It dies with `NotReached` if that takes more than 2 minutes of virtual time, times `timeoutScale`.
   */
  readonly stop: (nodeId: string) => Effect.Effect<void>
  /** `stop`, and then `start`. */
  readonly restart: (nodeId: string) => Effect.Effect<void, StartError | E>
  /**
   * Simulates a power failure: writes that were not fsynced are lost, unless `fate` is "Kept". The timers of
   * `app` stop. Its finalizers run after the node has died, and nothing waits for them.
   */
  readonly kill: (nodeId: string, fate?: Fate) => Effect.Effect<void>
  /**
   * Like `kill`, but the disk is empty at the next `start`. The node then catches up, but does not count
   * toward a majority until it is promoted again.
   */
  readonly wipe: (nodeId: string) => Effect.Effect<void>

  /**
   * Partitions the network so that only nodes on the same side can reach each other. Unlisted nodes form one
   * more side. Replaces any earlier partition. A caller on the `Network` can reach all sides, unless a side
   * lists its name or address.
   */
  readonly partition: (...sides: ReadonlyArray<ReadonlyArray<string>>) => Effect.Effect<void>
  /** Cuts a node off from all others, and from all callers on the `Network`. */
  readonly isolate: (nodeId: string) => Effect.Effect<void>
  /**
   * Drops messages in one direction, including those in transit. One end may be a caller on the `Network`.
   */
  readonly cut: (link: { readonly from: string; readonly to: string }) => Effect.Effect<void>
  /** Undoes every `partition`, `isolate` and `cut` of this cluster. */
  readonly heal: Effect.Effect<void>
  /** Replaces the settings of one direction, or of all links. */
  readonly setLinks: (
    settings: LinkSettings,
    link?: { readonly from: string; readonly to: string }
  ) => Effect.Effect<void>
  /** Injects faults into a node's disk. */
  readonly disk: (nodeId: string) => {
    /** Writes do not return until `repair`. */
    readonly hang: Effect.Effect<void>
    /** Each write takes this long. */
    readonly setWriteLatency: (latency: Duration.Input) => Effect.Effect<void>
    /** The next write fails, which stops the node. That does not fail the test. */
    readonly failNextWrite: Effect.Effect<void>
    /** Removes these faults. */
    readonly repair: Effect.Effect<void>
  }

  /** Waits for a leader that a majority follows, and returns its id. `among` restricts the candidates. */
  readonly awaitLeader: (
    options?: Within & { readonly among?: ReadonlyArray<string> }
  ) => Effect.Effect<string, NotReached>
  /** Advances the clock until `holds` returns true. `what` describes the condition in the error. */
  readonly until: (what: string, holds: () => boolean, options?: Within) => Effect.Effect<void, NotReached>
  /** Runs an effect, and advances the clock until it completes. */
  readonly drive: <A, E, R>(
    effect: Effect.Effect<A, E, R>,
    options?: Within
  ) => Effect.Effect<A, E | NotReached, R>
  /**
   * Waits for this much virtual time. Any number of fibers and clusters can wait concurrently, and their
   * durations overlap.
   */
  readonly advance: (duration: Duration.Input) => Effect.Effect<void>

  /**
   * Declares that a node is expected to stop on its own, or to have a defect in code without a caller, such
   * as a timer, a job or a fiber of its `app`. That would otherwise fail the test. From now on, the test
   * accepts failures whose message matches this text or pattern, such as "BinaryTooOld", on the given node
   * or, by default, on any node. If no such failure occurs, the test fails when it ends.
   */
  readonly expectFailure: (matching: string | RegExp, nodeId?: string) => Effect.Effect<void>

  /**
   * What has happened so far, here and in the clusters `beside` this one. Each line is one event, and begins
   * with its time in milliseconds.
   */
  readonly trace: () => ReadonlyArray<string>
  /** Adds a line to the trace. Inside a node's `app`, `Effect.log` does the same. */
  readonly note: (text: string) => Effect.Effect<void>
  /** Internal: what `beside` takes from this cluster. */
  readonly "~testbed": unknown
}

interface Within {
  /**
   * The call fails with `NotReached` after this much virtual time. Default: 10 seconds, times `timeoutScale`.
   */
  readonly within?: Duration.Input
}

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

const join = Effect.fnUntraced(function* (testbed: Testbed, { groupId, seed, trace }: ClusterOptions) {
  const invalid = (option: string, detail: string) => new InvalidOptions({ option, detail })
  if (groupId === undefined || testbed.hosts.has("n1") || testbed.hosts.has(`${groupId}/n1`))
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

export const toSettings = Effect.fnUntraced(function* (
  kind: Schema.Codec<typeof schema.Type & Pick<RaftOptions.Options, "config">, unknown>,
  options: ClusterOptions
) {
  const { config, network, preferredLeader, size, spares, timeoutScale } = yield* OptionSchema.decode(
    kind,
    options
  )
  const { disk, groupId, seed = "1", trace = true } = options
  const testbed = options.beside && (yield* join(options.beside["~testbed"] as Testbed, options))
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

/**
 * Returns the id of a node that is named by its id or its address. A fault for a misspelled one would do
 * nothing, and the test would pass.
 */
export const known = ({ addressOf, nodeIds }: AnyNodes<unknown>, name: string): string => {
  const nodeId = nodeIds.find((each) => each === name || addressOf(each) === name)
  if (nodeId !== undefined) return nodeId
  throw new Error(`invalid node id "${name}": expected one of ${nodeIds.join(", ")}`)
}

export const appOf = <A>(cluster: AnyNodes<unknown>, nodeId: string): Context.Context<A> => {
  const built = cluster.app(known(cluster, nodeId))
  if (built?._tag === "Success") return built.value as Context.Context<A>
  throw new Error(`${nodeId} has no app: it is stopped, its app is still being built, or there is none`)
}

/** A start takes time if it has to write to a slow disk. */
export const start = (cluster: AnyNodes<unknown>, nodeId: string) =>
  cluster.finish(`${cluster.addressOf(nodeId)} starts`, cluster.start(nodeId))

export const make = <E>(cluster: AnyNodes<unknown>): ClusterControl<E> => {
  const { addressOf, network, nodeIds, testbed } = cluster
  const awaitApps = cluster.awaitApps as Effect.Effect<void, E>
  const checked = (nodeId: string) => known(cluster, nodeId)
  const isOwn = (name: string) => nodeIds.some((nodeId) => nodeId === name || addressOf(nodeId) === name)
  /** One end of a link: a node of this cluster, a client, or a node of another cluster. */
  const endOf = (name: string) => {
    const others = [...testbed.clients.keys(), ...testbed.hosts.keys()].filter((other) => !isOwn(other))
    if (isOwn(name) || others.length === 0) return checked(name)
    if (others.includes(name)) return name
    throw new Error(`invalid node or client "${name}": expected one of ${[...nodeIds, ...others].join(", ")}`)
  }
  const nameOf = (end: string) => (isOwn(end) ? addressOf(checked(end)) : endOf(end))
  type Link = { readonly from: string; readonly to: string }
  /** A cluster's faults hit only its own links. Any other would be accepted, and do nothing. */
  const linkOf = ({ from, to }: Link) => {
    if (isOwn(from) || isOwn(to)) return { from: endOf(from), to: endOf(to) }
    throw new Error(
      `invalid link ${describeLink({ from, to })}: use the cluster of a node at one of its ends`
    )
  }
  const sidesOf = (sides: ReadonlyArray<ReadonlyArray<string>>) => {
    const ends = sides.map((side) => side.map(endOf))
    const twice = ends.flat().find((end, at, named) => named.indexOf(end) !== at)
    if (twice !== undefined) throw new Error(`invalid partition: it names ${twice} twice`)
    ends.forEach((side, at) => {
      const foreign = side.filter((end) => !isOwn(end) && testbed.hosts.has(end))
      for (const to of foreign) for (const from of ends.toSpliced(at, 1).flat()) linkOf({ from, to })
    })
    return ends
  }
  const describeLink = ({ from, to }: Link) => `from ${nameOf(from)} to ${nameOf(to)}`
  const all = nodeIds.map(addressOf).join(" ")

  /** Does something to the cluster, after a line in the trace. */
  const act = <A, E2>(describe: () => string, effect: () => Effect.Effect<A, E2>) =>
    Effect.suspend(() => {
      testbed.trace.note("fault", describe())
      return effect()
    })
  const onNetwork = (describe: () => string, change: () => void) => act(describe, () => Effect.sync(change))
  const onNode = <A, E2>(what: string, nodeId: string, effect: (nodeId: string) => Effect.Effect<A, E2>) =>
    act(
      () => `${what} ${addressOf(checked(nodeId))}`,
      () => effect(checked(nodeId))
    )

  return {
    nodeIds,
    start: (nodeId) =>
      Effect.andThen(
        onNode("start", nodeId, (id) => start(cluster, id)),
        awaitApps
      ),
    stop: (nodeId) => onNode("stop", nodeId, cluster.stop),
    restart: (nodeId) =>
      Effect.andThen(
        onNode("restart", nodeId, (id) => Effect.andThen(cluster.stop(id), start(cluster, id))),
        awaitApps
      ),
    kill: (nodeId, fate) => onNode("kill", nodeId, (id) => cluster.kill(id, fate)),
    wipe: (nodeId) => onNode("wipe", nodeId, cluster.wipe),
    partition: (...sides) =>
      onNetwork(
        () => `partition ${sides.map((side) => `[${side.map(nameOf).join(" ")}]`).join(" ")}`,
        () => network.partition(sidesOf(sides))
      ),
    isolate: (nodeId) =>
      onNetwork(
        () => `isolate ${nameOf(nodeId)}`,
        () => network.isolate(checked(nodeId))
      ),
    cut: (link) =>
      onNetwork(
        () => `cut ${describeLink(link)}`,
        () => network.cut(linkOf(link))
      ),
    heal: onNetwork(() => `heal ${all}`, network.heal),
    setLinks: (changed, link) =>
      onNetwork(
        () => `set the links ${link === undefined ? `of ${all}` : describeLink(link)} to ${show(changed)}`,
        () =>
          link === undefined
            ? network.configure(LinkFaults.resolve(changed))
            : network.configureLink(linkOf(link), LinkFaults.resolve(changed))
      ),
    disk: (nodeId) => {
      const { disk } = cluster
      const owner = cluster.ownerOf(checked(nodeId))
      return {
        hang: onNode("hang the disk of", nodeId, () => disk.hang(owner)),
        setWriteLatency: (latency) =>
          onNode(`set a write latency of ${Duration.toMillis(latency)} ms at`, nodeId, () =>
            disk.setWriteLatency(owner, latency)
          ),
        failNextWrite: onNode("fail the next write of", nodeId, () => disk.failNextWrite(owner)),
        repair: onNode("repair the disk of", nodeId, () => disk.repair(owner))
      }
    },
    awaitLeader: cluster.awaitLeader,
    until: cluster.until,
    drive: cluster.drive,
    advance: cluster.advance,
    expectFailure: (matching, nodeId) => cluster.expectFailure(matching, nodeId && checked(nodeId)),
    trace: cluster.trace,
    note: (text) => Effect.sync(() => testbed.trace.note("test", text)),
    "~testbed": testbed
  }
}

/** What the public test clusters have in common: their settings, and the control of nodes, network, disks and time. */
import { InvalidOptions } from "@effect-raft/core/RaftConfig"
import type { StartError } from "@effect-raft/core/RaftNode"
import { type RaftOptions, ResolvedConfig } from "@effect-raft/core/unstable"
import type * as Context from "effect/Context"
import type * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import type { Fate, FaultyDisk } from "../disk/FaultyDisk.ts"
import * as LinkFaults from "../network/LinkFaults.ts"
import type { LinkSettings } from "../network/Presets.ts"
import type { AnyNodes, NotReached } from "./Nodes.ts"
import type * as TestNodes from "./TestNodes.ts"

/**
 * The settings of every kind of cluster; all have a default.
 *
 * @category models
 * @since 0.1.0
 */
export interface ClusterOptions {
  /** The number of members, with the ids n1, n2, … Default: 3. */
  readonly size?: number | undefined
  /** The number of further nodes, which wait to be added at the address `memory:<id>`. Default: 0. */
  readonly spares?: number | undefined
  /** The source of all randomness: the same seed gives the same run. Default: "1". */
  readonly seed?: string | undefined
  /**
   * Makes the cluster's own timeouts this many times longer, for a test that advances hours or days. Every heartbeat costs CPU time, and
   * an hour has 36,000 of them; with 100 it has 360. It multiplies `heartbeatInterval`, `electionTimeout`, `requestTimeout`,
   * `sessionTimeout` and the default of `within`, but not the timers of your machines. A whole number up to 100,000. Default: 1.
   */
  readonly timeoutScale?: number | undefined
  /** The initial settings of all links. Default: `Faults.reliable`. */
  readonly network?: LinkSettings | undefined
  /** The disks of the nodes. Default: `Faults.makeMemoryDisk()`. */
  readonly disk?: FaultyDisk | undefined
  /** Whether to record a trace, which costs time and memory in a long run. Default: true. */
  readonly trace?: boolean | undefined
}

/**
 * Controls the nodes of a cluster, their network, their disks and the time. `E` is the error of the layer that runs in each node,
 * which is called `app` here.
 *
 * @category models
 * @since 0.1.0
 */
export interface ClusterControl<E = never> {
  /** The ids of all nodes: the first members, and then the `spares`. */
  readonly nodeIds: ReadonlyArray<string>

  /** Starts a stopped node with the contents of its disk. If a majority runs, it waits until `app` is built, and fails with its error. */
  readonly start: (nodeId: string) => Effect.Effect<void, StartError | E>
  /** Stops a node gracefully: `app` closes first, and then a leader transfers its leadership. */
  readonly stop: (nodeId: string) => Effect.Effect<void>
  /** `stop`, and then `start`. */
  readonly restart: (nodeId: string) => Effect.Effect<void, StartError | E>
  /**
   * A power failure: writes that were not fsynced are lost, unless `fate` is "Kept". The timers of `app` stop. Its finalizers
   * run when the node is dead, and nothing waits for them.
   */
  readonly kill: (nodeId: string, fate?: Fate) => Effect.Effect<void>
  /** Like `kill`, and the disk is empty at the next `start`. */
  readonly wipe: (nodeId: string) => Effect.Effect<void>

  /** Only nodes of the same group reach each other; those in no group form another one. Replaces an earlier partition. */
  readonly partition: (...groups: ReadonlyArray<ReadonlyArray<string>>) => Effect.Effect<void>
  /** Cuts a node off from all others. */
  readonly isolate: (nodeId: string) => Effect.Effect<void>
  /** Drops the messages of one direction, including those in transit. */
  readonly cut: (link: { readonly from: string; readonly to: string }) => Effect.Effect<void>
  /** Undoes every `partition`, `isolate` and `cut`. */
  readonly heal: Effect.Effect<void>
  /** Replaces the settings of one direction, or of all links. */
  readonly setLinks: (
    settings: LinkSettings,
    link?: { readonly from: string; readonly to: string }
  ) => Effect.Effect<void>
  /** The faults of a node's disk. */
  readonly disk: (nodeId: string) => {
    /** Writes do not return until `repair`. */
    readonly hang: Effect.Effect<void>
    /** Each write takes this long. */
    readonly setWriteLatency: (latency: Duration.Input) => Effect.Effect<void>
    /** The next write fails, which stops the node. */
    readonly failNextWrite: Effect.Effect<void>
    /** Removes these faults. */
    readonly repair: Effect.Effect<void>
  }

  /** Waits for a leader that a majority follows, and returns its id. `among` restricts the candidates. */
  readonly awaitLeader: (
    options?: Within & { readonly among?: ReadonlyArray<string> }
  ) => Effect.Effect<string, NotReached>
  /** Advances the time until `holds` returns true. `what` describes the condition in the error. */
  readonly until: (what: string, holds: () => boolean, options?: Within) => Effect.Effect<void, NotReached>
  /** Runs an effect, and advances the time until it completes. */
  readonly drive: <A, E, R>(
    effect: Effect.Effect<A, E, R>,
    options?: Within
  ) => Effect.Effect<A, E | NotReached, R>
  readonly advance: (duration: Duration.Input) => Effect.Effect<void>

  /** What has happened so far, as one line of text for each event. */
  readonly trace: () => ReadonlyArray<string>
}

interface Within {
  /** The call fails with `NotReached` after this much virtual time. Default: 10 seconds, times `timeoutScale`. */
  readonly within?: Duration.Input
}

const scaleTimeouts = Effect.fnUntraced(function* (config: RaftOptions.Options["config"], scale: number) {
  if (scale === 1) return config
  if (!Number.isInteger(scale) || scale < 1 || scale > 100_000)
    return yield* new InvalidOptions({
      option: "timeoutScale",
      detail: `expected a whole number from 1 to 100,000, got ${scale}`
    })
  const defaults = new ResolvedConfig({})
  return {
    ...config,
    heartbeatIntervalMillis: scale * (config?.heartbeatIntervalMillis ?? defaults.heartbeatIntervalMillis),
    electionTimeoutMillis: scale * (config?.electionTimeoutMillis ?? defaults.electionTimeoutMillis),
    requestTimeoutMillis: scale * (config?.requestTimeoutMillis ?? defaults.requestTimeoutMillis),
    sessionTimeoutMillis: scale * (config?.sessionTimeoutMillis ?? defaults.sessionTimeoutMillis)
  }
})

export const toSettings = Effect.fnUntraced(function* (
  options: ClusterOptions,
  config: RaftOptions.Options["config"]
) {
  const { disk, seed = "1", size = 3, spares = 0, timeoutScale = 1, trace = true } = options
  const settings: TestNodes.Options = {
    size,
    spares,
    seed,
    trace,
    config: yield* scaleTimeouts(config, timeoutScale),
    timeoutScale,
    network: LinkFaults.resolve(options.network ?? {}),
    ...(disk !== undefined && { disk })
  }
  return settings
})

/** A fault for a misspelled id would do nothing, and the test would pass. */
export const known = ({ nodeIds }: AnyNodes<unknown>, nodeId: string): string => {
  if (nodeIds.includes(nodeId)) return nodeId
  throw new Error(`invalid node id "${nodeId}": expected one of ${nodeIds.join(", ")}`)
}

export const appOf = <A>(cluster: AnyNodes<unknown>, nodeId: string): Context.Context<A> => {
  const built = cluster.app(known(cluster, nodeId))
  if (built?._tag === "Success") return built.value as Context.Context<A>
  throw new Error(`${nodeId} has no app: it is stopped, its app is still being built, or there is none`)
}

export const make = <E>(cluster: AnyNodes<unknown>): ClusterControl<E> => {
  const { network, nodeIds } = cluster
  const awaitApps = cluster.awaitApps as Effect.Effect<void, E>
  const checked = (nodeId: string) => known(cluster, nodeId)
  const linkOf = ({ from, to }: { readonly from: string; readonly to: string }) => ({
    from: checked(from),
    to: checked(to)
  })
  return {
    nodeIds,
    start: (nodeId) => Effect.andThen(cluster.start(checked(nodeId)), awaitApps),
    stop: (nodeId) => cluster.stop(checked(nodeId)),
    restart: (nodeId) => Effect.andThen(cluster.restart(checked(nodeId)), awaitApps),
    kill: (nodeId, fate) => cluster.kill(checked(nodeId), fate),
    wipe: (nodeId) => cluster.wipe(checked(nodeId)),
    partition: (...groups) => Effect.sync(() => network.partition(groups.map((group) => group.map(checked)))),
    isolate: (nodeId) => Effect.sync(() => network.isolate(checked(nodeId))),
    cut: (link) => Effect.sync(() => network.cut(linkOf(link))),
    heal: Effect.sync(() => network.heal()),
    setLinks: (changed, link) =>
      Effect.sync(() =>
        link === undefined
          ? network.configure(LinkFaults.resolve(changed))
          : network.configureLink(linkOf(link), LinkFaults.resolve(changed))
      ),
    disk: (nodeId) => {
      const owner = cluster.ownerOf(checked(nodeId))
      return {
        hang: cluster.disk.hang(owner),
        setWriteLatency: (latency) => cluster.disk.setWriteLatency(owner, latency),
        failNextWrite: cluster.disk.failNextWrite(owner),
        repair: cluster.disk.repair(owner)
      }
    },
    awaitLeader: cluster.awaitLeader,
    until: cluster.until,
    drive: cluster.drive,
    advance: cluster.advance,
    trace: cluster.trace
  }
}

/**
 * The nodes of a local cluster with their ports and directories.
 *
 * The plan is stored in the cluster's directory as `cluster.json`, so that a later start has the same nodes
 * and ports. A flag that contradicts it is an error.
 */
import { Directories } from "@effect-raft/storage-file/unstable"
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as FileSystem from "effect/FileSystem"
import * as Path from "effect/Path"
import type * as PlatformError from "effect/PlatformError"
import * as Schema from "effect/Schema"
import type * as Scope from "effect/Scope"
import type * as Host from "effect/net/Host"
import { type CommandFailed, fail, fileErrorText, misuse } from "../ExitCode.ts"
import * as Ports from "./Ports.ts"

/** A node with its addresses for other nodes, HTTP, native and etcd clients, and its directory. */
export interface NodePlan {
  readonly id: string
  readonly peer: Host.HostPort
  readonly http: Host.HostPort
  readonly clients: Host.HostPort
  readonly etcd: Host.HostPort
  readonly url: string
  readonly directory: string
  /** The standard error of the node's processes. */
  readonly logFile: string
}

export interface ClusterPlan {
  readonly clusterName: string
  readonly directory: string
  readonly basePort: number
  /** The address of the dashboard of `effect-raft up`. */
  readonly dashboard: Host.HostPort
  readonly nodes: ReadonlyArray<NodePlan>
}

/**
 * HTTP ports start 100 above the ports for other nodes, those for native clients 200, and those of the etcd
 * API 300.
 */
export const maxNodes = 9

/** The highest base port that leaves room for all ports. */
export const maxBasePort = 65_535 - 300 - maxNodes

/** Chooses the base port of a new cluster. */
export type ChooseBasePort = (nodes: number) => Effect.Effect<number, CommandFailed, Scope.Scope>

const SavedPlan = Schema.Struct({
  clusterName: Schema.String,
  basePort: Schema.Int.check(Schema.isBetween({ minimum: 1, maximum: maxBasePort })),
  nodes: Schema.Int.check(Schema.isBetween({ minimum: 1, maximum: maxNodes }))
})
type SavedPlan = typeof SavedPlan.Type

const planFileName = "cluster.json"

const SavedPlanJson = Schema.fromJsonString(SavedPlan)

const peerPort = (base: number, position: number) => base + position
const httpPort = (base: number, position: number) => base + 100 + position
const clientsPort = (base: number, position: number) => base + 200 + position
const etcdPort = (base: number, position: number) => base + 300 + position

/** The dashboard is before the HTTP port of the first node. */
const dashboardPort = (base: number) => httpPort(base, 0)

/** All ports of a cluster of `nodes` nodes. */
export const portsFrom = (base: number, nodes: number): ReadonlyArray<number> => [
  dashboardPort(base),
  ...positions(nodes).flatMap((position) =>
    [peerPort, httpPort, clientsPort, etcdPort].map((portOf) => portOf(base, position))
  )
]

const positions = (nodes: number): ReadonlyArray<number> => Array.from({ length: nodes }, (_, at) => at + 1)

/** The user's flags. Missing ones are taken from the saved plan, or from the defaults. */
export interface Wishes {
  readonly directory: string
  readonly clusterName?: string | undefined
  readonly nodes?: number | undefined
  readonly basePort?: number | undefined
}

/** The plan of the cluster in this directory, after it is saved and its ports are free. */
export const claim = Effect.fnUntraced(function* (wishes: Wishes, chooseBasePort: ChooseBasePort) {
  const plan = yield* resolve(wishes, chooseBasePort)
  // In this order, so that a plan with unusable ports is not saved.
  yield* requireFreePorts(plan)
  yield* keep(plan)
  return plan
})

/** The saved plan of the cluster in this directory, or a new one. */
export const resolve = Effect.fnUntraced(
  function* (wishes: Wishes, chooseBasePort: ChooseBasePort) {
    const path = yield* Path.Path
    const directory = path.resolve(wishes.directory)
    const file = path.join(directory, planFileName)
    const saved = yield* read(file)
    if (saved !== undefined) {
      yield* refuseContradiction(wishes, saved, file)
      return layOut(path, directory, saved)
    }
    const nodes = wishes.nodes ?? 3
    const basePort = wishes.basePort ?? (yield* chooseBasePort(nodes))
    yield* refuseBlockedPorts(basePort, nodes)
    return layOut(path, directory, { clusterName: wishes.clusterName ?? "effect-raft", basePort, nodes })
  },
  (resolved, { directory }) => Effect.catchTag(resolved, "PlatformError", unusable(directory))
)

const read = Effect.fnUntraced(function* (file: string) {
  const fs = yield* FileSystem.FileSystem
  if (!(yield* fs.exists(file))) return undefined
  return yield* Schema.decodeEffect(SavedPlanJson)(yield* fs.readFileString(file)).pipe(
    Effect.mapError(() =>
      fail(`${file} is not a cluster plan; nothing was changed. Use a different directory`)
    )
  )
})

/** Saves the plan for the next start. */
export const keep = Effect.fnUntraced(
  function* ({ basePort, clusterName, directory, nodes }: ClusterPlan) {
    const fs = yield* FileSystem.FileSystem
    const path = yield* Path.Path
    const file = path.join(directory, planFileName)
    const saved: SavedPlan = { clusterName, basePort, nodes: nodes.length }
    yield* Effect.mapError(Directories.makeDirectory(directory), ({ reason }) =>
      unusableAs(directory, reason._tag === "IoFailed" ? reason.detail : reason.message)
    )
    yield* fs.writeFileString(
      `${file}.new`,
      `${yield* Effect.orDie(Schema.encodeEffect(SavedPlanJson)(saved))}\n`
    )
    yield* fs.rename(`${file}.new`, file)
  },
  (kept, { directory }) => Effect.catchTag(kept, "PlatformError", unusable(directory))
)

const unusable = (directory: string) => (error: PlatformError.PlatformError) =>
  Effect.fail(unusableAs(directory, fileErrorText(error)))

const unusableAs = (directory: string, detail: string) =>
  fail(`${directory} cannot be used for a cluster: ${detail}`)

const refuseContradiction = (
  wishes: Wishes,
  saved: SavedPlan,
  file: string
): Effect.Effect<void, CommandFailed> => {
  const contradiction = (["nodes", "basePort", "clusterName"] as const).find(
    (key) => wishes[key] !== undefined && wishes[key] !== saved[key]
  )
  if (contradiction === undefined) return Effect.void
  const flag = flagOf[contradiction]
  return Effect.fail(
    misuse(
      `${flag} ${wishes[contradiction]} contradicts ${file}: this cluster was created with ${flag} ${saved[contradiction]}. ` +
        `Omit the flag, or use another --directory`
    )
  )
}

/** `up` itself could not read the status of a node at such a port. */
const refuseBlockedPorts = (base: number, nodes: number): Effect.Effect<void, CommandFailed> => {
  const at = blockedAt(base, nodes)
  if (at === undefined) return Effect.void
  let next = base + 1
  while (blockedAt(next, nodes) !== undefined) next++
  const owner = at === 0 ? "the dashboard" : `node n${at}`
  return Effect.fail(
    misuse(
      `--base-port ${base} gives ${owner} the HTTP port ${httpPort(base, at)}, but ` +
        `${Ports.consequence}. Use another one, such as --base-port ${next}`
    )
  )
}

const blockedAt = (base: number, nodes: number): number | undefined =>
  [0, ...positions(nodes)].find((position) => Ports.isBlocked(httpPort(base, position)))

const flagOf = { nodes: "--nodes", basePort: "--base-port", clusterName: "--cluster-name" } as const

const layOut = (path: Path.Path, directory: string, saved: SavedPlan): ClusterPlan => ({
  ...saved,
  directory,
  dashboard: Ports.at(dashboardPort(saved.basePort)),
  nodes: positions(saved.nodes).map((position): NodePlan => {
    const id = `n${position}`
    const peer = Ports.at(peerPort(saved.basePort, position))
    const http = Ports.at(httpPort(saved.basePort, position))
    return {
      id,
      peer,
      http,
      clients: Ports.at(clientsPort(saved.basePort, position)),
      etcd: Ports.at(etcdPort(saved.basePort, position)),
      url: Ports.urlOf(http),
      directory: path.join(directory, id),
      logFile: path.join(directory, `${id}.log`)
    }
  })
})

/** Fails if one of the ports is in use. */
export const requireFreePorts = Effect.fnUntraced(function* (
  plan: Pick<ClusterPlan, "nodes"> & Partial<ClusterPlan>
) {
  const uses = [
    ...(plan.dashboard === undefined ? [] : [["dashboard", plan.dashboard] as const]),
    ...plan.nodes.flatMap(({ clients, etcd, http, id, peer }) => [
      [`peers, node ${id}`, peer] as const,
      [`HTTP, node ${id}`, http] as const,
      [`clients, node ${id}`, clients] as const,
      [`etcd API or web server, node ${id}`, etcd] as const
    ])
  ]
  for (const [use, { port }] of uses) {
    if (yield* Ports.isFree(port)) continue
    return yield* fail(
      `Port ${port} (${use}) is in use. Check whether this cluster is already running. ` +
        `If not, stop the process that uses the port, or use another --base-port and --directory`
    )
  }
})

/** Returns `plan` with one more node, whose ports are free. {@link keep} stores it. */
export const withAnother = Effect.fnUntraced(function* (plan: ClusterPlan) {
  if (plan.nodes.length === maxNodes) {
    return yield* fail(`A cluster on one machine can have at most ${maxNodes} nodes`)
  }
  const larger = layOut(yield* Path.Path, plan.directory, { ...plan, nodes: plan.nodes.length + 1 })
  yield* requireFreePorts({ nodes: larger.nodes.slice(-1) })
  return larger
})

/** A directory that is removed with the Scope, unless the process has failed: then its logs are needed. */
export const temporaryDirectory = Effect.gen(function* () {
  const fs = yield* FileSystem.FileSystem
  return yield* Effect.acquireRelease(fs.makeTempDirectory({ prefix: "effect-raft-" }), (directory, exit) =>
    Exit.isSuccess(exit) || Cause.hasInterruptsOnly(exit.cause)
      ? Effect.ignore(fs.remove(directory, { recursive: true }))
      : Effect.void
  )
}).pipe(Effect.mapError((error) => fail(`Cannot create a temporary directory: ${error.message}`)))

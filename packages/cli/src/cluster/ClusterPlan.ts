/**
 * The _plan_ of a cluster on this host: the names, ports and directories of its nodes. `effect-raft up` and
 * `effect-raft chaos` get theirs from {@link claim}.
 *
 * All ports follow from one _base port_ P. The nodes are numbered from 1, and node i is named `n<i>`:
 *
 * - P + i is its port for other nodes.
 * - P + 100 + i is its HTTP port. P + 100 itself is the port of the dashboard.
 * - P + 200 + i is its port for native clients.
 * - P + 300 + i is its port for the etcd API, or for the web server of a user's program (`up --program`).
 *
 * The cluster's name, the base port and the number of nodes are saved as `cluster.json` in the cluster's
 * directory, so that a later start has the same nodes and ports. A flag that contradicts the saved plan is an
 * error.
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

/** The addresses and files of one node. */
export interface NodePlan {
  readonly id: string
  /** The address at which the other nodes reach it. */
  readonly peer: Host.HostPort
  readonly http: Host.HostPort
  /** The address for native clients. */
  readonly clients: Host.HostPort
  /** The address of the etcd API, or of the web server of a user's program. */
  readonly etcd: Host.HostPort
  /** `http` as a URL. */
  readonly url: string
  readonly directory: string
  /** The file to which the log output of the node's processes is appended. */
  readonly logFile: string
}

export interface ClusterPlan {
  readonly clusterName: string
  readonly directory: string
  readonly basePort: number
  /** The address of the dashboard, which the CLI itself serves. */
  readonly dashboard: Host.HostPort
  readonly nodes: ReadonlyArray<NodePlan>
}

/** The largest number of nodes in a plan. */
export const maxNodes = 9

/** The highest base port that leaves room for all ports. */
export const maxBasePort = 65_535 - 300 - maxNodes

/** Chooses the base port of a new cluster with this many nodes, if the user has not given one. */
export type ChooseBasePort = (nodes: number) => Effect.Effect<number, CommandFailed, Scope.Scope>

/** The contents of `cluster.json`. `nodes` is their number. {@link layOut} derives everything else. */
const SavedPlan = Schema.Struct({
  clusterName: Schema.String,
  basePort: Schema.Int.check(Schema.isBetween({ minimum: 1, maximum: maxBasePort })),
  nodes: Schema.Int.check(Schema.isBetween({ minimum: 1, maximum: maxNodes }))
})
type SavedPlan = typeof SavedPlan.Type

const planFileName = "cluster.json"

const SavedPlanJson = Schema.fromJsonString(SavedPlan)

const peerPort = (base: number, nodeNumber: number) => base + nodeNumber
const httpPort = (base: number, nodeNumber: number) => base + 100 + nodeNumber
const clientsPort = (base: number, nodeNumber: number) => base + 200 + nodeNumber
const etcdPort = (base: number, nodeNumber: number) => base + 300 + nodeNumber

/** The dashboard takes the HTTP port that a node with the number 0 would have. */
const dashboardPort = (base: number) => httpPort(base, 0)

/** All ports of a cluster of `nodes` nodes. */
export const portsFrom = (base: number, nodes: number): ReadonlyArray<number> => [
  dashboardPort(base),
  ...nodeNumbers(nodes).flatMap((nodeNumber) =>
    [peerPort, httpPort, clientsPort, etcdPort].map((portOf) => portOf(base, nodeNumber))
  )
]

/** The numbers from 1 to `nodes`. */
const nodeNumbers = (nodes: number): ReadonlyArray<number> => Array.from({ length: nodes }, (_, at) => at + 1)

/** The user's flags. Missing ones are taken from the saved plan, or from the defaults. */
export interface PlanFlags {
  readonly directory: string
  readonly clusterName?: string | undefined
  readonly nodes?: number | undefined
  readonly basePort?: number | undefined
}

/**
 * Returns the plan of the cluster in `flags.directory`, after checking that its ports are free and saving it.
 */
export const claim = Effect.fnUntraced(function* (flags: PlanFlags, chooseBasePort: ChooseBasePort) {
  const plan = yield* resolve(flags, chooseBasePort)
  // The check comes first. If a plan with unusable ports were saved, it would contradict the `--base-port`
  // with which the user tries again.
  yield* requireFreePorts(plan)
  yield* keep(plan)
  return plan
})

/** Returns the plan that is saved in `flags.directory`, or a new one if there is none. It writes nothing. */
export const resolve = Effect.fnUntraced(
  function* (flags: PlanFlags, chooseBasePort: ChooseBasePort) {
    const path = yield* Path.Path
    const directory = path.resolve(flags.directory)
    const file = path.join(directory, planFileName)
    const saved = yield* readSavedPlan(file)
    if (saved !== undefined) {
      yield* refuseContradiction(flags, saved, file)
      return layOut(path, directory, saved)
    }
    const nodes = flags.nodes ?? 3
    const basePort = flags.basePort ?? (yield* chooseBasePort(nodes))
    yield* refuseBlockedPorts(basePort, nodes)
    return layOut(path, directory, { clusterName: flags.clusterName ?? "effect-raft", basePort, nodes })
  },
  (resolved, { directory }) => Effect.catchTag(resolved, "PlatformError", failAsUnusable(directory))
)

/** Returns `undefined` if the file does not exist. */
const readSavedPlan = Effect.fnUntraced(function* (file: string) {
  const fs = yield* FileSystem.FileSystem
  if (!(yield* fs.exists(file))) return undefined
  return yield* Schema.decodeEffect(SavedPlanJson)(yield* fs.readFileString(file)).pipe(
    Effect.mapError(() =>
      fail(`${file} is not a cluster plan; nothing was changed. Use a different directory`)
    )
  )
})

/** Saves the plan for the next start, and creates the cluster's directory if necessary. */
export const keep = Effect.fnUntraced(
  function* ({ basePort, clusterName, directory, nodes }: ClusterPlan) {
    const fs = yield* FileSystem.FileSystem
    const path = yield* Path.Path
    const file = path.join(directory, planFileName)
    const saved: SavedPlan = { clusterName, basePort, nodes: nodes.length }
    yield* Effect.mapError(Directories.makeDirectory(directory), ({ reason }) =>
      unusableDirectory(directory, reason._tag === "IoFailed" ? reason.detail : reason.message)
    )
    // Write and then rename, so that a process that is killed here leaves no half-written plan.
    yield* fs.writeFileString(
      `${file}.new`,
      `${yield* Effect.orDie(Schema.encodeEffect(SavedPlanJson)(saved))}\n`
    )
    yield* fs.rename(`${file}.new`, file)
  },
  (kept, { directory }) => Effect.catchTag(kept, "PlatformError", failAsUnusable(directory))
)

const failAsUnusable = (directory: string) => (error: PlatformError.PlatformError) =>
  Effect.fail(unusableDirectory(directory, fileErrorText(error)))

const unusableDirectory = (directory: string, detail: string) =>
  fail(`${directory} cannot be used for a cluster: ${detail}`)

const flagOf = { nodes: "--nodes", basePort: "--base-port", clusterName: "--cluster-name" } as const

/** Fails if the user has given a flag whose value differs from the one in the saved plan. */
const refuseContradiction = (
  flags: PlanFlags,
  saved: SavedPlan,
  file: string
): Effect.Effect<void, CommandFailed> => {
  const contradiction = (["nodes", "basePort", "clusterName"] as const).find(
    (key) => flags[key] !== undefined && flags[key] !== saved[key]
  )
  if (contradiction === undefined) return Effect.void
  const flag = flagOf[contradiction]
  return Effect.fail(
    misuse(
      `${flag} ${flags[contradiction]} contradicts ${file}: this cluster was created with ${flag} ${saved[contradiction]}. ` +
        `Omit the flag, or use another --directory`
    )
  )
}

/**
 * Fails if an HTTP port would be one that `fetch` and browsers refuse to connect to. `up` could not read the
 * status of such a node, and the user could not open such a dashboard. The error suggests the next base port
 * that works.
 */
const refuseBlockedPorts = (base: number, nodes: number): Effect.Effect<void, CommandFailed> => {
  const nodeNumber = findBlockedNode(base, nodes)
  if (nodeNumber === undefined) return Effect.void
  let usableBase = base + 1
  while (findBlockedNode(usableBase, nodes) !== undefined) usableBase++
  const owner = nodeNumber === 0 ? "the dashboard" : `node n${nodeNumber}`
  return Effect.fail(
    misuse(
      `--base-port ${base} gives ${owner} the HTTP port ${httpPort(base, nodeNumber)}, but ` +
        `${Ports.consequence}. Use another one, such as --base-port ${usableBase}`
    )
  )
}

/** The number of the first node whose HTTP port is blocked, where 0 stands for the dashboard. */
const findBlockedNode = (base: number, nodes: number): number | undefined =>
  [0, ...nodeNumbers(nodes)].find((nodeNumber) => Ports.isBlocked(httpPort(base, nodeNumber)))

/** Expands a saved plan into the addresses and paths of all nodes. */
const layOut = (path: Path.Path, directory: string, saved: SavedPlan): ClusterPlan => ({
  ...saved,
  directory,
  dashboard: Ports.at(dashboardPort(saved.basePort)),
  nodes: nodeNumbers(saved.nodes).map((nodeNumber): NodePlan => {
    const id = `n${nodeNumber}`
    const peer = Ports.at(peerPort(saved.basePort, nodeNumber))
    const http = Ports.at(httpPort(saved.basePort, nodeNumber))
    return {
      id,
      peer,
      http,
      clients: Ports.at(clientsPort(saved.basePort, nodeNumber)),
      etcd: Ports.at(etcdPort(saved.basePort, nodeNumber)),
      url: Ports.urlOf(http),
      directory: path.join(directory, id),
      logFile: path.join(directory, `${id}.log`)
    }
  })
})

/**
 * Fails if a port of the given nodes, or of the dashboard if one is given, is in use. The error names the
 * port's purpose.
 */
export const requireFreePorts = Effect.fnUntraced(function* (
  plan: Pick<ClusterPlan, "nodes"> & Partial<ClusterPlan>
) {
  const addresses = [
    ...(plan.dashboard === undefined ? [] : [["dashboard", plan.dashboard] as const]),
    ...plan.nodes.flatMap(({ clients, etcd, http, id, peer }) => [
      [`peers, node ${id}`, peer] as const,
      [`HTTP, node ${id}`, http] as const,
      [`clients, node ${id}`, clients] as const,
      [`etcd API or web server, node ${id}`, etcd] as const
    ])
  ]
  for (const [purpose, { port }] of addresses) {
    if (yield* Ports.isFree(port)) continue
    return yield* fail(
      `Port ${port} (${purpose}) is in use. Check whether this cluster is already running. ` +
        `If not, stop the process that uses the port, or use another --base-port and --directory`
    )
  }
})

/**
 * Returns `plan` with one more node, after checking that the new node's ports are usable. The caller saves it
 * with {@link keep}.
 */
export const withAnother = Effect.fnUntraced(function* (plan: ClusterPlan) {
  if (plan.nodes.length === maxNodes) {
    return yield* fail(`A cluster on one host can have at most ${maxNodes} nodes`)
  }
  const nodeNumber = plan.nodes.length + 1
  const port = httpPort(plan.basePort, nodeNumber)
  if (Ports.isBlocked(port)) {
    return yield* fail(
      `Node n${nodeNumber} would get the HTTP port ${port}, but ${Ports.consequence}. ` +
        `For more nodes, create a cluster with another --base-port and --directory`
    )
  }
  const larger = layOut(yield* Path.Path, plan.directory, { ...plan, nodes: nodeNumber })
  yield* requireFreePorts({ nodes: larger.nodes.slice(-1) })
  return larger
})

/**
 * Creates a directory for a cluster that is used only once. It is removed when the Scope closes after a
 * success or an interruption. After a failure it stays, because the user needs the nodes' logs in it.
 */
export const temporaryDirectory = Effect.gen(function* () {
  const fs = yield* FileSystem.FileSystem
  return yield* Effect.acquireRelease(fs.makeTempDirectory({ prefix: "effect-raft-" }), (directory, exit) =>
    Exit.isSuccess(exit) || Cause.hasInterruptsOnly(exit.cause)
      ? Effect.ignore(fs.remove(directory, { recursive: true }))
      : Effect.void
  )
}).pipe(Effect.mapError((error) => fail(`Cannot create a temporary directory: ${error.message}`)))

/**
 * The node that `effect-raft serve` runs: `NodeRaft.layer` with the state machine of the key-value store, its
 * HTTP routes and the dashboard. Depending on the flags, the node also serves etcd's API, and uploads backups
 * and its log to an archive.
 *
 * A node has up to four listeners: for its peers (`listen`), for HTTP (`http`), for clients of the library's
 * native protocol (`clients`), and for etcd's clients (`etcd`). For each, the address that it _advertises_ to
 * others can differ from the one on which it listens. It must differ if the node listens on a _wildcard_
 * address such as 0.0.0.0, to which other hosts can't connect.
 *
 * If the node can't start, or fails later, `run` fails with a `CommandFailed` that has the process's exit
 * code.
 */
import * as Dashboard from "@effect-raft/dashboard/Dashboard"
import { Auth } from "@effect-raft/kv/Auth"
import { Kv } from "@effect-raft/kv/Kv"
import * as KvHttp from "@effect-raft/kv/KvHttp"
import { KvMachine } from "@effect-raft/kv/KvMachine"
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import * as Console from "effect/Console"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import type * as Redacted from "effect/Redacted"
import * as Result from "effect/Result"
import * as Runtime from "effect/Runtime"
import * as Schedule from "effect/Schedule"
import * as Host from "effect/net/Host"
import { CommandFailed } from "../ExitCode.ts"
import * as Flags from "../flags/Flags.ts"
import { readyPrefix } from "../cluster/NodeSpawn.ts"
import * as Ports from "../cluster/Ports.ts"
import type { LinkGate } from "../faults/LinkGate.ts"
import * as StopWatchdog from "./StopWatchdog.ts"

/**
 * The library's options, which `ServeOptions.ts` has merged from RAFT_OPTIONS and the flags. After the merge,
 * `http` and `clients` are always in their long form, as objects.
 */
export interface NodeOptions extends NodeRaft.Options {
  readonly listen: string
  readonly http: Extract<NodeRaft.Options["http"], object>
  readonly clients?: Exclude<NodeRaft.Options["clients"], string>
}

/** The settings that are not among the library's options, so only flags can give them. */
interface StoreOptions {
  /** The address to listen on for etcd's clients. Without it, the node does not serve etcd's API. */
  readonly etcd: string | undefined
  /** The URL to advertise for etcd's API. By default it is made from `etcd`. */
  readonly etcdUrl: string | undefined
  /** The memory for the change history, from which watches resume and older revisions are read. */
  readonly historyMebibytes: number
  /** The quota of the key-value store, which this node sets while it is the leader. */
  readonly quotaMebibytes: number | undefined
  /** The URL of the archive. */
  readonly archive: string | undefined
  /** How far back the archive can restore. */
  readonly archiveRetentionDays: number | undefined
  /** The archive history to restore if all bootstrap members are empty, as `HISTORY[@TIME]`. */
  readonly restore: string | undefined
  /** A new password for the user `root`; see {@link resetRootPassword}. */
  readonly rootPassword: Redacted.Redacted | undefined
  /**
   * Wraps the transport, to drop messages on purpose and count the others. It is for nodes that `effect-raft
   * up` or `chaos` has started.
   */
  readonly gate?: LinkGate | undefined
}

/** Runs the node until it fails or is interrupted. Prints a line as soon as it accepts connections. */
export const run = (node: NodeOptions, store: StoreOptions) =>
  StopWatchdog.guard((onStopping) => {
    // This layer is built after all others, and so it is released before them. So the line is printed when
    // everything has started, and the watchdog starts before the node closes its files.
    const started = Layer.effectDiscard(Effect.acquireRelease(announceReady(node, store), () => onStopping))
    return NodeRaft.launch(Layer.provideMerge(started, makeLayer(node, store)))
  }).pipe(Effect.mapError(toCommandFailed))

/**
 * Prints the node's addresses. `up` and `chaos` recognize this line by its prefix, to learn that a node has
 * started.
 */
const announceReady = (node: NodeOptions, store: StoreOptions) => {
  const httpUrl = httpUrlOf(node)
  const etcd = etcdOptionsOf(node, store)
  const parts = [
    `${readyPrefix(node.nodeId)} ${httpUrl}`,
    `peers at ${node.listen}`,
    ...(node.clients === undefined ? [] : [`clients at ${node.clients.address ?? node.clients.listen}`]),
    ...(etcd === undefined ? [] : [`etcd at ${etcd.url}`])
  ]
  return Console.log(parts.join(", ")).pipe(Effect.andThen(warnOfBlockedPort(httpUrl)))
}

/** Keeps the exit code that `NodeRaft.launch` has attached to the error. */
const toCommandFailed = (error: { readonly message: string }): CommandFailed =>
  new CommandFailed({ message: error.message, exitCode: Runtime.getErrorExitCode(error) })

/**
 * Browsers and `fetch`, which the CLI uses, refuse to connect to certain ports, such as 6000. That is only
 * worth a warning, because `curl` and the library's clients still work.
 */
const warnOfBlockedPort = (httpUrl: string): Effect.Effect<void> => {
  const port = Number(new URL(httpUrl).port)
  return Ports.isBlocked(port)
    ? Effect.logWarning(`HTTP is at ${httpUrl}, but ${Ports.consequence}. Use another port`)
    : Effect.void
}

const mebibyte = 1024 * 1024

/**
 * The whole node. The Raft node is built first, then the service `Kv` on top of it, and last the APIs that
 * clients use.
 */
const makeLayer = (node: NodeOptions, store: StoreOptions) => {
  const quotaBytes = store.quotaMebibytes === undefined ? undefined : store.quotaMebibytes * mebibyte
  const passwordReset = store.rootPassword === undefined ? Layer.empty : resetRootPassword(store.rootPassword)
  const etcd = etcdOptionsOf(node, store)
  const layerRaftNode = (archive: NodeRaft.Options["archive"]) =>
    NodeRaft.layer(KvMachine.withHistory(store.historyMebibytes * mebibyte), {
      ...node,
      address: node.address ?? defaultPeerAddress(node),
      archive,
      clients: node.clients ?? defaultClients(node),
      // Peers learn a node's attributes, so each of them can tell etcd's clients the URLs of the other
      // members.
      attributes: { ...node.attributes, ...(etcd && { etcd: etcd.url }) },
      mapTransport: store.gate?.mapTransport
    })
  return Layer.mergeAll(KvHttp.layer, Dashboard.layer, layerEtcd(etcd), passwordReset).pipe(
    Layer.provide([Kv.layerWith({ quotaBytes }), store.gate?.counts ?? Layer.empty]),
    Layer.provideMerge(Layer.unwrap(Effect.map(loadArchive(store), layerRaftNode)))
  )
}

/**
 * A node normally finds the address to advertise to its peers in `members`. A node that joins a cluster has
 * no `members`, so it advertises the address on which it listens, unless that is a wildcard.
 */
const defaultPeerAddress = (node: NodeOptions): string | undefined =>
  node.join === true && !isWildcard(node.listen) ? node.listen : undefined

/**
 * Whether `HOST:PORT` stands for all addresses of this host. Returns `false` for a malformed address, which
 * the node reports when it starts.
 */
export const isWildcard = (address: string): boolean =>
  Result.match(Host.hostPortFromString(address), { onSuccess: Flags.isWildcard, onFailure: () => false })

const toUrl = (address: string, tls: NodeOptions["tls"]) =>
  Ports.urlOf(Host.hostPortFromStringUnsafe(address), tls === undefined ? "http" : "https")

/** The URL that the node advertises for HTTP. */
const httpUrlOf = ({ http, tls }: NodeOptions) => http.url ?? toUrl(http.listen, tls)

/**
 * The listener for the native protocol, if the user has configured none. The node needs one anyway, because
 * subcommands such as `put` and `watch` use that protocol.
 *
 * It listens on the same host as HTTP, with port 0, so the system picks a free port. The subcommands find
 * that port in `/status`. If the host is a wildcard, the node advertises the host of its HTTP URL instead.
 */
const defaultClients = (node: NodeOptions) => ({
  listen: node.http.listen.replace(/\d+$/, "0"),
  address: isWildcard(node.http.listen) ? `${new URL(httpUrlOf(node)).hostname}:0` : undefined
})

/** The options of the server for etcd's API, or `undefined` if the node does not serve it. */
const etcdOptionsOf = ({ insecure, tls }: NodeOptions, { etcd, etcdUrl }: StoreOptions) =>
  etcd === undefined ? undefined : { listen: etcd, url: etcdUrl ?? toUrl(etcd, tls), insecure, tls }

/**
 * Serves etcd's API. The import is dynamic, so that a node without this API does not load the code for gRPC.
 */
const layerEtcd = (options: ReturnType<typeof etcdOptionsOf>) =>
  options === undefined
    ? Layer.empty
    : Layer.unwrap(Effect.promise(async () => (await import("@effect-raft/etcd/EtcdServer")).layer(options)))

/**
 * Makes the node's option `archive`. The import is dynamic, so that a node without an archive does not load
 * the code for it.
 */
const loadArchive = ({ archive: url, archiveRetentionDays: days, restore }: StoreOptions) => {
  if (url === undefined) return Effect.undefined
  const retention = days === undefined ? undefined : Duration.days(days)
  return Effect.promise(async () => (await import("./NodeArchive.ts")).make({ url, retention, restore }))
}

/**
 * The layer for `serve --reset-root-password FILE`, which sets the password of `root` as soon as the cluster
 * has a leader. It does not ask for the old password, because whoever can start a node has access to its data
 * anyway.
 *
 * The retries run in the background while the node serves, because the cluster may need this node to elect a
 * leader. A failure is only logged, and does not stop the node.
 */
const resetRootPassword = (password: Redacted.Redacted) =>
  Auth.use(({ users }) => users.changePassword("root", password)).pipe(
    Effect.retry({
      while: (error) => error._tag === "KvError" && error.isRetryable,
      schedule: Schedule.spaced("200 millis")
    }),
    Effect.matchEffect({
      onSuccess: () =>
        Effect.logWarning("The root password has been set. Remove --reset-root-password and its file"),
      onFailure: ({ message }) => Effect.logError(`The root password could not be set: ${message}`)
    }),
    Effect.annotateLogs({ fiber: "rootPassword" }),
    Effect.forkScoped,
    Layer.effectDiscard,
    Layer.provide(Auth.layer)
  )

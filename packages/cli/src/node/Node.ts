/**
 * A node of the key-value store: `NodeRaft.layer` with the store's routes and the dashboard.
 */
import * as Dashboard from "@effect-raft/dashboard/Dashboard"
import { Auth } from "@effect-raft/kv/Auth"
import { Kv, maxCommandBytes } from "@effect-raft/kv/Kv"
import * as KvHttp from "@effect-raft/kv/KvHttp"
import { KvMachine } from "@effect-raft/kv/KvMachine"
import * as Autopilot from "@effect-raft/node/Autopilot"
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import type { TlsFiles } from "@effect-raft/transport-tcp/Tls"
import * as Console from "effect/Console"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import type * as Redacted from "effect/Redacted"
import * as Runtime from "effect/Runtime"
import * as Schedule from "effect/Schedule"
import * as Host from "effect/net/Host"
import { CommandFailed } from "../ExitCode.ts"
import * as Flags from "../flags/Flags.ts"
import { readyPrefix } from "../cluster/NodeProcess.ts"
import * as Ports from "../cluster/Ports.ts"
import type { LinkGate } from "../faults/LinkGate.ts"
import * as StopWatchdog from "./StopWatchdog.ts"

export interface NodeOptions {
  readonly clusterName: string
  readonly nodeId: string
  readonly directory: string
  /** The address to listen at for other nodes. */
  readonly listen: Host.HostPort
  /** The address to listen at for HTTP clients. */
  readonly http: Host.HostPort
  /** The address to listen at for native clients. */
  readonly clients: Option.Option<Host.HostPort>
  /** The address of `clients` for clients, if it is another one. */
  readonly clientsAt: Option.Option<string>
  /** The address to listen at for etcd's clients. */
  readonly etcd: Option.Option<Host.HostPort>
  /** The URL of `etcd` for clients, if it is another one. */
  readonly etcdUrl: Option.Option<string>
  /** The URL of `http` for other nodes and clients. */
  readonly httpUrl: string
  /** Host names that HTTP clients use for this node, besides that of `httpUrl`. */
  readonly allowedHosts: ReadonlyArray<string>
  /** How long an idle HTTP connection stays open. */
  readonly keepAliveTimeoutMillis: number
  /** The memory for recent changes. */
  readonly historyMebibytes: number
  /** The quota of the store, which this node sets while it is the leader. */
  readonly quotaMebibytes: Option.Option<number>
  /** The URL of the archive. */
  readonly archive: Option.Option<string>
  readonly archiveRetentionDays: Option.Option<number>
  /** The history of the archive to restore if all bootstrap members are empty. */
  readonly restore: Option.Option<string>
  /** The node waits to be added to a cluster, and `members` is empty. */
  readonly join: boolean
  /** The first members of the cluster, with their addresses for each other. */
  readonly members: Readonly<Record<string, string>>
  readonly autopilot: boolean
  /** The StatefulSet whose pods the autopilot makes the members. */
  readonly statefulSet: Option.Option<string>
  readonly maxStopDelayMillis: Option.Option<number>
  /** The member that should lead. */
  readonly preferredLeader: Option.Option<string>
  readonly electionTimeoutMillis: number
  readonly heartbeatIntervalMillis: number
  readonly requestTimeoutMillis: number
  /** This node's certificate; without it, connections are in plain text. */
  readonly tls: TlsFiles | undefined
  /** Allows plain text to other machines. */
  readonly insecure: boolean
  /** The password to give to the user root. */
  readonly rootPassword: Option.Option<Redacted.Redacted>
  /** Between this node and its transport; only for nodes of `effect-raft up`. */
  readonly gate?: LinkGate | undefined
}

/** Runs the node until it fails or is interrupted. Prints a line when it is ready. */
export const run = (options: NodeOptions) =>
  StopWatchdog.guard((onStopping) => {
    // Built last, and so released first.
    const ready = Layer.effectDiscard(Effect.acquireRelease(announce(options), () => onStopping))
    return NodeRaft.launch(Layer.provideMerge(ready, makeLayer(options)))
  }).pipe(Effect.mapError(failureOf))

const announce = (options: NodeOptions) =>
  Console.log(
    [
      `${readyPrefix(options.nodeId)} ${options.httpUrl}`,
      `peers at ${Host.formatHostPort(options.listen)}`,
      ...Option.toArray(clientsOf(options)).map(({ address }) => `clients at ${address}`),
      ...Option.toArray(etcdOf(options)).map(({ url }) => `etcd at ${url}`)
    ].join(", ")
  ).pipe(Effect.andThen(warnOfBlockedPort(options)))

/** `launch` has chosen the exit code. */
const failureOf = (error: { readonly message: string }): CommandFailed =>
  new CommandFailed({ message: error.message, exitCode: Runtime.getErrorExitCode(error) })

/** Only a warning, because `curl` and the library's clients work. */
const warnOfBlockedPort = ({ httpUrl }: NodeOptions): Effect.Effect<void> => {
  const port = Number(new URL(httpUrl).port)
  return Ports.isBlocked(port)
    ? Effect.logWarning(`HTTP is at ${httpUrl}, but ${Ports.consequence}. Use another port`)
    : Effect.void
}

const mebibyte = 1024 * 1024

const makeLayer = (options: NodeOptions) => {
  const quotaBytes = Option.getOrUndefined(Option.map(options.quotaMebibytes, (size) => size * mebibyte))
  const reset = Option.match(options.rootPassword, { onNone: () => Layer.empty, onSome: resetRootPassword })
  return Layer.mergeAll(KvHttp.layer, Dashboard.layer, layerEtcd(options), reset).pipe(
    Layer.provide([Kv.layerWith({ quotaBytes }), options.gate?.counts ?? Layer.empty]),
    Layer.provideMerge(Layer.unwrap(Effect.map(loadArchive(options), (archive) => nodeOf(options, archive))))
  )
}

const nodeOf = (options: NodeOptions, archive: NodeRaft.Options["archive"]) =>
  NodeRaft.layer(KvMachine.withHistory(options.historyMebibytes * mebibyte), {
    clusterName: options.clusterName,
    nodeId: options.nodeId,
    ...(options.join ? joining(options) : { members: options.members }),
    preferredLeader: Option.getOrUndefined(options.preferredLeader),
    autopilot: options.autopilot && toAutopilot(options),
    directory: options.directory,
    archive,
    listen: Host.formatHostPort(options.listen),
    clients: Option.getOrElse(clientsOf(options), () => defaultClients(options)),
    http: {
      listen: Host.formatHostPort(options.http),
      url: options.httpUrl,
      allowedHosts: options.allowedHosts,
      keepAliveTimeout: options.keepAliveTimeoutMillis
    },
    attributes: Option.getOrUndefined(Option.map(etcdOf(options), ({ url }) => ({ etcd: url }))),
    tls: options.tls,
    insecure: options.insecure,
    config: {
      electionTimeout: options.electionTimeoutMillis,
      heartbeatInterval: options.heartbeatIntervalMillis,
      requestTimeout: options.requestTimeoutMillis,
      maxCommandBytes
    },
    // An HTTP request is a single call, which its client does not repeat through this node's session.
    exactlyOnce: false,
    mapTransport: options.gate?.mapTransport
  })

const toAutopilot = ({
  listen: { port },
  maxStopDelayMillis,
  statefulSet
}: NodeOptions): Autopilot.Options => ({
  source: Option.isSome(statefulSet)
    ? Autopilot.layerKubernetes({ statefulSet: statefulSet.value, port })
    : undefined,
  maxStopDelay: Option.getOrUndefined(maxStopDelayMillis)
})

/** Where the node listens for native clients, and the address that other nodes give to them. */
const clientsOf = ({ clients, clientsAt }: NodeOptions) =>
  Option.map(
    Option.map(clients, (at) => Host.formatHostPort(at)),
    (listen) => ({ listen, address: Option.getOrElse(clientsAt, () => listen) })
  )

/** The commands use the native protocol, so a node always listens for it. They find the port in `/status`. */
const defaultClients = ({ http, httpUrl }: NodeOptions) => ({
  listen: Host.formatHostPort(Host.hostPortUnsafe(http.host, 0)),
  address: Flags.isEveryAddress(http) ? `${new URL(httpUrl).hostname}:0` : undefined
})

const etcdOf = ({ etcd, etcdUrl, insecure, tls }: NodeOptions) =>
  Option.map(etcd, (at) => ({
    listen: Host.formatHostPort(at),
    url: Option.getOrElse(etcdUrl, () => Ports.urlOf(at, tls === undefined ? "http" : "https")),
    insecure,
    tls
  }))

/** A node without this API does not load gRPC. */
const layerEtcd = (options: NodeOptions) =>
  Option.match(etcdOf(options), {
    onNone: () => Layer.empty,
    onSome: (etcd) =>
      Layer.unwrap(Effect.promise(async () => (await import("@effect-raft/etcd/EtcdServer")).layer(etcd)))
  })

/** A node without an archive does not load its code. */
const loadArchive = ({ archive, archiveRetentionDays, restore }: NodeOptions) => {
  if (Option.isNone(archive)) return Effect.undefined
  const options = {
    url: archive.value,
    retention: Option.getOrUndefined(Option.map(archiveRetentionDays, Duration.days)),
    restore: Option.getOrUndefined(restore)
  }
  return Effect.promise(async () => (await import("./NodeArchive.ts")).make(options))
}

/** Without `members`, a node advertises the address at which it listens, if that is a single one. */
const joining = ({ listen }: NodeOptions) =>
  Flags.isEveryAddress(listen) ? { join: true } : { join: true, address: Host.formatHostPort(listen) }

/**
 * `serve --reset-root-password FILE`: sets the password as soon as the cluster has a leader. The node serves meanwhile,
 * because it may be needed for that. Whoever can start a node owns its data anyway.
 */
const resetRootPassword = (password: Redacted.Redacted) =>
  Auth.use(({ users }) => users.changePassword("root", password)).pipe(
    Effect.retry({
      while: (error) => error._tag === "KvError" && error.isRetryable,
      schedule: Schedule.spaced("200 millis")
    }),
    Effect.matchEffect({
      onSuccess: () =>
        Effect.logWarning("The password of root is set. Remove --reset-root-password and its file"),
      onFailure: ({ message }) => Effect.logError(`The password of root is not set: ${message}`)
    }),
    Effect.annotateLogs({ fiber: "rootPassword" }),
    Effect.forkScoped,
    Layer.effectDiscard,
    Layer.provide(Auth.layer)
  )

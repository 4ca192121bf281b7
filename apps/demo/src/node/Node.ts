/**
 * A node of the key-value store: Raft with files and TCP, and the servers for HTTP and native clients.
 */
import type * as RaftNode from "@effect-raft/core/RaftNode"
import { RaftError } from "@effect-raft/core/RaftError"
import { NodeId } from "@effect-raft/core/Identity"
import { Kv } from "@effect-raft/kv/Kv"
import * as Dashboard from "@effect-raft/dashboard/Dashboard"
import * as KvServer from "@effect-raft/kv/internal/http/KvServer"
import { KvMachine } from "@effect-raft/kv/KvMachine"
import { logLeadership } from "@effect-raft/node/internal/Launch"
import * as FileStorage from "@effect-raft/storage-file/FileStorage"
import * as TcpClientServer from "@effect-raft/transport-tcp/TcpClientServer"
import * as TcpTransport from "@effect-raft/transport-tcp/TcpTransport"
import type { TlsFiles } from "@effect-raft/transport-tcp/Tls"
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import * as Host from "effect/net/Host"
import { CommandFailed, fail, stateDiverged } from "../client/ExitCode.ts"
import * as Flags from "../client/Flags.ts"
import type { LinkGate } from "../faults/LinkGate.ts"
import { readyPrefix } from "../cluster/NodeProcess.ts"
import * as Ports from "../cluster/Ports.ts"
import * as ClientMemory from "./ClientMemory.ts"
import * as HttpServer from "./HttpServer.ts"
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
  /** The node waits to be added to a cluster, and `members` is empty. */
  readonly join: boolean
  /** The first members of the cluster, with their addresses for each other. */
  readonly members: Readonly<Record<string, string>>
  readonly electionTimeoutMillis: number
  readonly heartbeatIntervalMillis: number
  /** This node's certificate; without it, connections are in plain text. */
  readonly tls: TlsFiles | undefined
  /** Allows plain text to other machines. */
  readonly insecure: boolean
  /** The file for the trace. */
  readonly trace: Option.Option<string>
  /** Between this node and its transport; only for nodes of `effect-raft up`. */
  readonly gate?: LinkGate | undefined
}

/** Runs the node until it fails or is interrupted. Prints a line when it is ready. */
export const run = (options: NodeOptions) => StopWatchdog.guard((onStopping) => runNode(options, onStopping))

const runNode = (options: NodeOptions, onStopping: Effect.Effect<void>) =>
  Effect.gen(function* () {
    const raft = yield* KvMachine.Node
    yield* Console.log(
      [
        `${readyPrefix(options.nodeId)} ${options.httpUrl}`,
        `peers at ${Host.formatHostPort(options.listen)}`,
        ...Option.toArray(clientsAtOf(options)).map((address) => `clients at ${address}`)
      ].join(", ")
    )
    yield* warnOfBlockedPort(options)
    // `raft.failure` reports a failure.
    yield* Effect.forkChild(Effect.ignore(logLeadership(raft.statusChanges)))
    return yield* Effect.onInterrupt(raft.failure, () => handOver(raft, options.electionTimeoutMillis))
  }).pipe(Effect.ensuring(onStopping), Effect.provide(layerOf(options)), Effect.mapError(failureOf))

/** Why `effect-raft serve` ends. */
export const failureOf = (error: { readonly message: string }): CommandFailed =>
  error instanceof RaftError && error.reason._tag === "StateDiverged"
    ? new CommandFailed({ message: error.message, exitCode: stateDiverged })
    : fail(error.message)

/** Only a warning, because `curl` and native clients work. */
const warnOfBlockedPort = ({ httpUrl }: NodeOptions): Effect.Effect<void> => {
  const port = Number(new URL(httpUrl).port)
  return Ports.isBlocked(port)
    ? Effect.logWarning(`HTTP is at ${httpUrl}, but ${Ports.consequence}. Use another port`)
    : Effect.void
}

const mebibyte = 1024 * 1024

const layerOf = (options: NodeOptions) =>
  // The HTTP server starts when the node has read its log.
  httpServerOf(options).pipe(Layer.provideMerge(raftOf(options)))

const clientServerOf = ({ clients, clientsAt, insecure, tls }: NodeOptions) =>
  Option.match(clients, {
    onNone: () => Layer.empty,
    onSome: (listen) =>
      TcpClientServer.layer({
        listen: Host.formatHostPort(listen),
        insecure,
        maxTotalUnsentBytes: ClientMemory.atMost(256 * mebibyte),
        maxUnfinishedBytes: ClientMemory.atMost(64 * mebibyte),
        ...Option.match(clientsAt, { onNone: () => ({}), onSome: (address) => ({ address }) }),
        ...(tls === undefined ? {} : { tls })
      })
  })

/** The address that other nodes give to native clients. */
const clientsAtOf = ({ clients, clientsAt }: NodeOptions): Option.Option<string> =>
  Option.map(clients, (listen) => Option.getOrElse(clientsAt, () => Host.formatHostPort(listen)))

/** Without `members`, a node gives the address at which it listens, if that is a single one. */
const joining = ({ listen }: NodeOptions) =>
  Flags.isEveryAddress(listen) ? { join: true } : { join: true, address: Host.formatHostPort(listen) }

const raftOf = (options: NodeOptions) =>
  KvMachine.withHistory(options.historyMebibytes * mebibyte)
    .layer({
      exactlyOnce: false,
      clusterName: options.clusterName,
      nodeId: options.nodeId,
      ...(options.join ? joining(options) : { members: options.members }),
      config: {
        electionTimeout: options.electionTimeoutMillis,
        heartbeatInterval: options.heartbeatIntervalMillis,
        maxUncommittedBytes: ClientMemory.atMost(64 * mebibyte)
      },
      attributes: { http: options.httpUrl }
    })
    .pipe(
      Layer.provide(clientServerOf(options)),
      Layer.provide(FileStorage.layer({ directory: options.directory })),
      Layer.provide(options.gate?.transport ?? Layer.empty),
      Layer.provide(
        TcpTransport.layer({
          listen: Host.formatHostPort(options.listen),
          insecure: options.insecure,
          ...(options.tls === undefined ? {} : { tls: options.tls })
        })
      ),
      Layer.provide(Option.match(options.trace, { onNone: () => Layer.empty, onSome: traceOf }))
    )

/** A node without a trace does not load its schemas. */
const traceOf = (path: string) =>
  Layer.unwrap(Effect.promise(async () => (await import("./TraceFile.ts")).layer(path)))

/** What the HTTP server of a node serves. */
export const routes = (
  { allowedHosts, gate, httpUrl: url, tls }: Pick<NodeOptions, "allowedHosts" | "gate" | "httpUrl" | "tls">,
  until: { readonly stopping: Effect.Effect<void> }
) =>
  Layer.merge(
    KvServer.routes({ url, allowedHosts, ...until }),
    Dashboard.layer({ url, client: clientOf(tls), ...until }).pipe(Layer.provide(gate?.counts ?? Layer.empty))
  )

const httpServerOf = (options: NodeOptions) => {
  const { http, keepAliveTimeoutMillis, nodeId, tls } = options
  const quotaBytes = Option.getOrUndefined(Option.map(options.quotaMebibytes, (size) => size * mebibyte))
  return KvServer.serve((until) => routes(options, until)).pipe(
    Layer.provide(Kv.layerWith({ quotaBytes })),
    Layer.provide(
      HttpServer.layer({ listen: http, keepAliveTimeoutMillis, tls, nodeId: NodeId.make(nodeId) })
    )
  )
}

/** For requests of the dashboard to other nodes. It is loaded with the first page. */
const clientOf = (tls: TlsFiles | undefined) =>
  Effect.map(
    Effect.promise(() => import("../client/ClientEndpoint.ts")),
    (client) => client.layerInNode(tls)
  )

/**
 * Transfers the leadership before the node stops, while its clients are still connected, so that they continue with the next
 * leader. The limit is an election timeout: if the whole cluster is stopped, there is no successor, and the call would wait for
 * its request timeout.
 */
export const handOver = (
  raft: Pick<RaftNode.Any, "transferLeadership">,
  electionTimeoutMillis: number
): Effect.Effect<void> =>
  Effect.ignore(Effect.timeoutOption(raft.transferLeadership(), electionTimeoutMillis))

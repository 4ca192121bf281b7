/**
 * A node of the key-value store: `NodeRaft.layer` with the store's routes and the dashboard.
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
import { readyPrefix } from "../cluster/NodeProcess.ts"
import * as Ports from "../cluster/Ports.ts"
import type { LinkGate } from "../faults/LinkGate.ts"
import * as StopWatchdog from "./StopWatchdog.ts"

/** The options from RAFT_OPTIONS and the flags. */
export interface NodeOptions extends NodeRaft.Options {
  readonly listen: string
  readonly http: Extract<NodeRaft.Options["http"], object>
  readonly clients?: Exclude<NodeRaft.Options["clients"], string>
}

/** The settings that only flags give. */
interface StoreOptions {
  /** The address to listen at for etcd's clients. */
  readonly etcd: string | undefined
  /** The URL of `etcd` for clients, if it is another one. */
  readonly etcdUrl: string | undefined
  /** The memory for recent changes. */
  readonly historyMebibytes: number
  /** The quota of the store, which this node sets while it is the leader. */
  readonly quotaMebibytes: number | undefined
  /** The URL of the archive. */
  readonly archive: string | undefined
  readonly archiveRetentionDays: number | undefined
  /** The history of the archive to restore if all bootstrap members are empty. */
  readonly restore: string | undefined
  /** The password to give to the user root. */
  readonly rootPassword: Redacted.Redacted | undefined
  /** Between this node and its transport; only for nodes of `effect-raft up`. */
  readonly gate?: LinkGate | undefined
}

/** Runs the node until it fails or is interrupted. Prints a line when it is ready. */
export const run = (node: NodeOptions, store: StoreOptions) =>
  StopWatchdog.guard((onStopping) => {
    // Built last, and so released first.
    const ready = Layer.effectDiscard(Effect.acquireRelease(announce(node, store), () => onStopping))
    return NodeRaft.launch(Layer.provideMerge(ready, makeLayer(node, store)))
  }).pipe(Effect.mapError(failureOf))

const announce = (node: NodeOptions, store: StoreOptions) =>
  Console.log(
    [
      `${readyPrefix(node.nodeId)} ${httpUrlOf(node)}`,
      `peers at ${node.listen}`,
      ...(node.clients === undefined ? [] : [`clients at ${node.clients.address ?? node.clients.listen}`]),
      ...(store.etcd === undefined ? [] : [`etcd at ${etcdOf(node, store)!.url}`])
    ].join(", ")
  ).pipe(Effect.andThen(warnOfBlockedPort(httpUrlOf(node))))

/** `launch` has chosen the exit code. */
const failureOf = (error: { readonly message: string }): CommandFailed =>
  new CommandFailed({ message: error.message, exitCode: Runtime.getErrorExitCode(error) })

/** Only a warning, because `curl` and the library's clients work. */
const warnOfBlockedPort = (httpUrl: string): Effect.Effect<void> => {
  const port = Number(new URL(httpUrl).port)
  return Ports.isBlocked(port)
    ? Effect.logWarning(`HTTP is at ${httpUrl}, but ${Ports.consequence}. Use another port`)
    : Effect.void
}

const mebibyte = 1024 * 1024

const makeLayer = (node: NodeOptions, store: StoreOptions) => {
  const quotaBytes = store.quotaMebibytes === undefined ? undefined : store.quotaMebibytes * mebibyte
  const reset = store.rootPassword === undefined ? Layer.empty : resetRootPassword(store.rootPassword)
  const etcd = etcdOf(node, store)
  const layerNode = (archive: NodeRaft.Options["archive"]) =>
    NodeRaft.layer(KvMachine.withHistory(store.historyMebibytes * mebibyte), {
      ...node,
      // Without `members`, a node advertises the address at which it listens, if that is a single one.
      address: node.address ?? (node.join === true && !isWildcard(node.listen) ? node.listen : undefined),
      archive,
      clients: node.clients ?? defaultClients(node),
      attributes: { ...node.attributes, ...(etcd && { etcd: etcd.url }) },
      mapTransport: store.gate?.mapTransport
    })
  return Layer.mergeAll(KvHttp.layer, Dashboard.layer, layerEtcd(etcd), reset).pipe(
    Layer.provide([Kv.layerWith({ quotaBytes }), store.gate?.counts ?? Layer.empty]),
    Layer.provideMerge(Layer.unwrap(Effect.map(loadArchive(store), layerNode)))
  )
}

/** False for a malformed address, which the node reports when it starts. */
export const isWildcard = (address: string): boolean =>
  Result.match(Host.hostPortFromString(address), { onSuccess: Flags.isEveryAddress, onFailure: () => false })

const toUrl = (address: string, tls: NodeOptions["tls"]) =>
  Ports.urlOf(Host.hostPortFromStringUnsafe(address), tls === undefined ? "http" : "https")

const httpUrlOf = ({ http, tls }: NodeOptions) => http.url ?? toUrl(http.listen, tls)

/** The commands use the native protocol, so a node always listens for it. They find the port in `/status`. */
const defaultClients = (node: NodeOptions) => ({
  listen: node.http.listen.replace(/\d+$/, "0"),
  address: isWildcard(node.http.listen) ? `${new URL(httpUrlOf(node)).hostname}:0` : undefined
})

const etcdOf = ({ insecure, tls }: NodeOptions, { etcd, etcdUrl }: StoreOptions) =>
  etcd === undefined ? undefined : { listen: etcd, url: etcdUrl ?? toUrl(etcd, tls), insecure, tls }

/** A node without this API does not load gRPC. */
const layerEtcd = (etcd: ReturnType<typeof etcdOf>) =>
  etcd === undefined
    ? Layer.empty
    : Layer.unwrap(Effect.promise(async () => (await import("@effect-raft/etcd/EtcdServer")).layer(etcd)))

/** A node without an archive does not load its code. */
const loadArchive = ({ archive: url, archiveRetentionDays: days, restore }: StoreOptions) => {
  if (url === undefined) return Effect.undefined
  const retention = days === undefined ? undefined : Duration.days(days)
  return Effect.promise(async () => (await import("./NodeArchive.ts")).make({ url, retention, restore }))
}

/**
 * `serve --reset-root-password FILE`: sets the password as soon as the cluster has a leader. The node serves
 * meanwhile, because it may be needed for that. Whoever can start a node owns its data anyway.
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

/**
 * Runs replicated state machines on Node: their logs in files, their peers and remote clients over TCP.
 *
 * ```ts
 * const node = NodeRaft.layer(Counter, { nodeId: "n1", members, directory: "data/n1", clients: "127.0.0.1:7201" })
 * NodeRuntime.runMain(NodeRaft.launch(Counter, node))
 * ```
 *
 * Several state machines share one port and one directory. Each has its own group:
 *
 * ```ts
 * const nodes = Layer.merge(
 *   Bank.layer({ nodeId: "n1", members, groupId: "bank" }),
 *   Jobs.layer({ nodeId: "n1", members, groupId: "jobs" })
 * ).pipe(Layer.provide(NodeRaft.layerServices({ listen: "127.0.0.1:7001", directory: "data/n1" })))
 * ```
 */
import * as Leadership from "@effect-raft/core/Leadership"
import { type ClientOptions as MachineClientOptions, InvalidOptions } from "@effect-raft/core/RaftConfig"
import type * as RaftNode from "@effect-raft/core/RaftNode"
import type { RaftError } from "@effect-raft/core/RaftError"
import type { RaftStorage } from "@effect-raft/core/RaftStorage"
import type { RaftTransport, TransportError } from "@effect-raft/core/RaftTransport"
import type { Class } from "@effect-raft/core/StateMachine"
import * as FileStorage from "@effect-raft/storage-file/FileStorage"
import * as TcpClientServer from "@effect-raft/transport-tcp/TcpClientServer"
import * as TcpClientTransport from "@effect-raft/transport-tcp/TcpClientTransport"
import * as TcpTransport from "@effect-raft/transport-tcp/TcpTransport"
import type { CredentialsInvalid, TlsFiles } from "@effect-raft/transport-tcp/Tls"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"

/** The files and ports of a node. */
export interface ServiceOptions {
  /** The directory of the node's log and snapshots. Created if it does not exist. */
  readonly directory: string
  /** The address at which the node listens for its peers, such as "127.0.0.1:7001". */
  readonly listen: string
  /** The address at which it listens for remote clients. Default: none. */
  readonly clients?: string | undefined
  /** Larger answers to remote clients fail with `AnswerTooLarge`. Default: 16 MiB. */
  readonly maxAnswerBytes?: number | undefined
  /** The certificate of this node. Peers and clients must present one too. Default: connections are not encrypted. */
  readonly tls?: TlsFiles | undefined
  /** Whether connections without `tls` may leave this machine. Default: false. */
  readonly insecure?: boolean | undefined
}

/** A node: its place in the cluster, its files and its ports. */
export interface Options extends RaftNode.Options, Omit<ServiceOptions, "listen"> {
  /** Default: the address of this node in `members`, or `address`. */
  readonly listen?: string | undefined
}

/** Runs a node of the cluster. */
export const layer = <Self, Name extends string, State, Command, Methods>(
  machine: Class<Self, Name, State, Command, Methods>,
  { clients, directory, insecure, listen, maxAnswerBytes, tls, ...options }: Options
): Layer.Layer<Self | RaftNode.Of<Self>, RaftNode.StartError> => {
  const address = listen ?? options.address ?? options.members?.[options.nodeId]
  if (address === undefined) {
    const detail = `${options.nodeId} has no address: add it to the members, or set listen`
    return Layer.effectContext(Effect.fail(new InvalidOptions({ option: "nodeId", detail })))
  }
  const services = { clients, directory, insecure, listen: address, maxAnswerBytes, tls }
  return Layer.provide(machine.layer(options), layerServices(services))
}

/** The files and ports of a node, for one or several state machines. */
export const layerServices = ({
  clients,
  directory,
  insecure = false,
  listen,
  maxAnswerBytes,
  tls
}: ServiceOptions): Layer.Layer<RaftStorage | RaftTransport, TransportError> => {
  const security = { insecure, ...(tls !== undefined && { tls }) }
  const peers = Layer.merge(TcpTransport.layer({ listen, ...security }), FileStorage.layer({ directory }))
  return clients === undefined
    ? peers
    : Layer.merge(
        peers,
        TcpClientServer.layer({
          listen: clients,
          ...security,
          ...(maxAnswerBytes !== undefined && { maxAnswerBytes })
        })
      )
}

/** The nodes that a client uses, and how it connects to them. */
export interface ClientOptions extends MachineClientOptions {
  /** The certificate of this client, if the nodes have certificates. Default: connections are not encrypted. */
  readonly tls?: TlsFiles | undefined
  /** Whether connections without `tls` may leave this machine. Default: false. */
  readonly insecure?: boolean | undefined
}

/** Connects to a cluster from a process that is not a node. */
export const layerClient = <Self, Name extends string, State, Command, Methods>(
  machine: Class<Self, Name, State, Command, Methods>,
  { insecure = false, tls, ...options }: ClientOptions
): Layer.Layer<Self, InvalidOptions | CredentialsInvalid> =>
  Layer.provide(
    machine.layerClient(options),
    tls === undefined ? TcpClientTransport.layer({ insecure }) : TcpClientTransport.layerTls({ tls })
  )

/**
 * Runs `app`, which contains a node, like `Layer.launch`, and logs when the node becomes the leader. Also fails when the node has stopped because of a failure, for
 * example of its disk, so that the process ends and can be restarted.
 */
export const launch = <Self, Name extends string, State, Command, Methods, A, E, R>(
  machine: Class<Self, Name, State, Command, Methods>,
  app: Layer.Layer<A | RaftNode.Of<Self>, E, R>
): Effect.Effect<never, E | RaftError, R> =>
  Effect.provide(
    Effect.flatMap(machine.Node, ({ failure, statusChanges }) =>
      Effect.andThen(Effect.forkChild(Effect.ignore(Leadership.log(statusChanges))), failure)
    ),
    app
  )

/**
 * Starts real nodes in the test's process, for the tests of the etcd API. They use real sockets, a temporary
 * directory and the real clock. Each node runs the key-value store and an `EtcdServer`, and comes with an
 * `EtcdClient` for that server. They stop when the test's scope closes.
 */
import { RaftNode } from "@effect-raft/core/RaftNode"
import { Kv } from "@effect-raft/kv/Kv"
import { KvMachine } from "@effect-raft/kv/KvMachine"
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import type { TlsFiles } from "@effect-raft/transport-tcp/Tls"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Layer from "effect/Layer"
import * as Queue from "effect/Queue"
import * as References from "effect/References"
import * as Schedule from "effect/Schedule"
import * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import { join } from "node:path"
import * as LongTimeouts from "../../../../tools/vitest/LongTimeouts.ts"
import { addresses, temporaryDirectory } from "../../../../tests/support/Command.ts"
import * as EtcdClient from "../../src/EtcdClient.ts"
import * as EtcdServer from "../../src/EtcdServer.ts"

// etcd's keys and values are bytes. These two functions convert from and to text.
export const bytes = (text: string): Uint8Array => new TextEncoder().encode(text)
export const text = (value: Uint8Array | undefined): string => new TextDecoder().decode(value)

export interface Options {
  /** The number of nodes. Default: 1. */
  readonly size?: 1 | 3
  /** The TLS files of a node, which its server and its client use too. Default: no TLS. */
  readonly tlsOf?: (nodeId: string) => TlsFiles
  /** Overrides options of each `EtcdServer`. */
  readonly server?: Partial<EtcdServer.Options>
  /**
   * The size of the change history, from which watches and reads of past revisions are served. Default: 8
   * MiB.
   */
  readonly historyBytes?: number
}

/** The size of the largest request that etcd accepts. */
const maxCommandBytes = "1536 KiB"

/**
 * Starts a cluster, and returns its nodes once each of them serves linearizable reads. They log only errors.
 */
export const start = Effect.fnUntraced(
  function* ({ historyBytes = 8 * 1024 * 1024, server, size = 1, tlsOf }: Options) {
    const directory = yield* temporaryDirectory
    const members = Object.fromEntries(Object.entries(yield* addresses).slice(0, size))
    const etcdAddresses: Record<string, string> = yield* addresses
    const nodes = yield* Effect.forEach(
      Object.keys(members),
      Effect.fnUntraced(function* (nodeId) {
        const tls = tlsOf?.(nodeId)
        const listen = etcdAddresses[nodeId]!
        const url = `${tls === undefined ? "http" : "https"}://${listen}`
        const nodeLayer = NodeRaft.layer(KvMachine.withHistory(historyBytes), {
          nodeId,
          members,
          directory: join(directory, nodeId),
          attributes: { etcd: url },
          config: { ...LongTimeouts.configFor(size), maxCommandBytes },
          exactlyOnce: false,
          tls
        })
        // The node has a scope of its own, so that a test can stop it early. Its client outlives it.
        const scope = yield* Scope.fork(yield* Effect.scope)
        const layer = EtcdServer.layer({ listen, tls, ...server }).pipe(
          Layer.provideMerge(Kv.layer),
          Layer.provideMerge(nodeLayer)
        )
        const context = yield* Layer.buildWithScope(Layer.fresh(layer), scope)
        const etcd = yield* EtcdClient.make({ endpoint: url, tls })
        return {
          nodeId,
          /** The URL of the node's etcd port. */
          url,
          /** A client of that port. */
          etcd,
          /** Shuts down the server and the node. */
          stop: Scope.close(scope, Exit.void),
          /** All services of the node. */
          context,
          /** The key-value store's own API, which bypasses the etcd server. */
          kv: Context.get(context, Kv),
          node: Context.get(context, RaftNode),
          /** Gives direct access to the state of the key-value store. */
          machine: Context.get(context, KvMachine.Node)
        }
      })
    )
    for (const { kv } of nodes) yield* Effect.retry(kv.get("ready"), Schedule.spaced("20 millis"))
    return nodes
  },
  Effect.provideService(References.MinimumLogLevel, "Error")
)

/** Starts a cluster of one node, and returns that node. */
export const startOne = (options: Options = {}) => Effect.map(start(options), ([node]) => node!)

/**
 * Opens a stream of etcd's method `Watch`, which can carry many watches. It returns:
 *
 * - `send`, which sends a request on the stream.
 * - `next`, which waits for the next response, and fails if the stream has failed.
 * - `create`, which asks for a watch, and returns the next response. That is normally the confirmation.
 */
export const openWatchStream = Effect.fnUntraced(function* (
  etcd: EtcdClient.EtcdClient,
  metadata?: EtcdClient.Metadata
) {
  const requests = yield* Queue.unbounded<EtcdClient.RequestInit<"Watch">>()
  const responses = yield* Stream.toQueue(etcd.stream("Watch", Stream.fromQueue(requests), metadata), {
    capacity: 1
  })
  type Request = NonNullable<EtcdClient.RequestInit<"Watch">["request_union"]>
  const send = (request_union: Request) => Queue.offer(requests, { request_union })
  const next = Queue.take(responses)
  const create = (value: Extract<Request, { _tag: "create_request" }>["value"]) =>
    Effect.andThen(send({ _tag: "create_request", value }), next)
  return { send, next, create }
})

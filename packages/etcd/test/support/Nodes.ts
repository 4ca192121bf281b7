/** Real nodes in this process, each with the etcd API and a client of it. */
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

export const bytes = (text: string): Uint8Array => new TextEncoder().encode(text)
export const text = (value: Uint8Array | undefined): string => new TextDecoder().decode(value)

export interface Options {
  /** Default: 1. */
  readonly size?: 1 | 3
  readonly tlsOf?: (nodeId: string) => TlsFiles
  readonly server?: Partial<EtcdServer.Options>
  readonly historyBytes?: number
}

/** Returns when every node serves linearizable reads. */
export const start = Effect.fnUntraced(
  function* ({ historyBytes = 8 * 1024 * 1024, server, size = 1, tlsOf }: Options) {
    const directory = yield* temporaryDirectory
    const members = Object.fromEntries(Object.entries(yield* addresses).slice(0, size))
    const ports: Record<string, string> = yield* addresses
    const nodes = yield* Effect.forEach(
      Object.keys(members),
      Effect.fnUntraced(function* (nodeId) {
        const tls = tlsOf?.(nodeId)
        const listen = ports[nodeId]!
        const url = `${tls === undefined ? "http" : "https"}://${listen}`
        const node = NodeRaft.layer(KvMachine.withHistory(historyBytes), {
          nodeId,
          members,
          directory: join(directory, nodeId),
          attributes: { etcd: url },
          config: { ...LongTimeouts.configFor(size), maxCommandBytes: "1536 KiB" },
          exactlyOnce: false,
          tls
        })
        const scope = yield* Scope.fork(yield* Effect.scope)
        const layer = EtcdServer.layer({ listen, tls, ...server }).pipe(
          Layer.provideMerge(Kv.layer),
          Layer.provideMerge(node)
        )
        const context = yield* Layer.buildWithScope(Layer.fresh(layer), scope)
        const etcd = yield* EtcdClient.make({ endpoint: url, tls })
        const stop = Scope.close(scope, Exit.void)
        return {
          nodeId,
          url,
          etcd,
          stop,
          context,
          kv: Context.get(context, Kv),
          node: Context.get(context, RaftNode),
          machine: Context.get(context, KvMachine.Node)
        }
      })
    )
    for (const { kv } of nodes) yield* Effect.retry(kv.get("ready"), Schedule.spaced("20 millis"))
    return nodes
  },
  Effect.provideService(References.MinimumLogLevel, "Error")
)

export const one = (options: Options = {}) => Effect.map(start(options), ([node]) => node!)

/** A stream of watches, whose responses are read one by one. */
export const watchStream = Effect.fnUntraced(function* (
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

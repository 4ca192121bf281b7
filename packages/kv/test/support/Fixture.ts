/** `KvMachine` below its methods: one copy without a node, and its services on a node of a test. */
import type { RaftNode } from "@effect-raft/core/RaftNode"
import type { ApplyMeta, Channel } from "@effect-raft/core/StateMachine"
import type { History, Reply as Encoded, Tagged } from "@effect-raft/core/unstable"
import type { Cluster } from "@effect-raft/testing/internal/cluster/TestCluster"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Stream from "effect/Stream"
import * as Maintenance from "../../src/internal/Maintenance.ts"
import type { WatchRequest } from "../../src/internal/watch/WatchCodec.ts"
import { type KvCommand, KvMachine, type KvState } from "../../src/KvMachine.ts"

const { internals } = KvMachine

/** The codecs of the machine, and `make` for a copy as a node uses it. */
export const { machine } = internals

/** The success of a command, or the fields of its error. */
export interface Reply {
  readonly _tag: string
  readonly value?: unknown
  readonly [field: string]: unknown
}

/** The reply to a command, as plain data. */
export const replyOf = (command: KvCommand, reply: Encoded): Reply => {
  const { isError, value } = internals.resultOf(command._tag, machine.reply.encode(reply))
  return isError ? { ...(value as Reply) } : { _tag: "Done", value }
}

/** The bytes with which a client opens a watch. */
export const watchRequest = (
  request: WatchRequest,
  client: { readonly fromChannel: (channel: Channel) => Pick<KvMachine["Service"], "Watch"> } = KvMachine
): Uint8Array => {
  let bytes: Uint8Array | undefined
  const { Watch } = client.fromChannel({
    propose: () => Effect.never,
    query: () => Effect.never,
    subscribe: (options) => Stream.fromEffectDrain(Effect.sync(() => (bytes = options.request())))
  })
  Effect.runSync(Stream.runDrain(Watch(() => request)))
  return bytes!
}

/** A copy of the machine. */
export const make = (historyBytes?: number) => {
  const defined = historyBytes === undefined ? KvMachine : KvMachine.withHistory(historyBytes)
  const instance = defined.internals.machine.make()
  return {
    ...instance,
    apply: (command: KvCommand, meta: ApplyMeta) => replyOf(command, instance.apply(command, meta)),
    view: () => instance.view().state as KvState
  }
}

/** What `KvMachine.layer` provides, without sessions, on a node that the test has started. */
export const layerOn = (raft: Parameters<typeof internals.methodsAt>[0]) =>
  Layer.provideMerge(Maintenance.layer(KvMachine), servicesOn(raft))

const servicesOn = (raft: Parameters<typeof internals.methodsAt>[0]) =>
  Layer.effectContext(
    Effect.map(internals.methodsAt(raft, { exactlyOnce: false }), (methods) =>
      Context.make(KvMachine, methods).pipe(
        Context.add(KvMachine.Node, internals.nodeOf(raft()) as unknown as RaftNode<KvState, KvCommand>)
      )
    )
  )

/** A test cluster whose `propose` and `read` have the types of the store. */
export const typed = (cluster: Cluster<Tagged, Encoded, History<unknown>>) => ({
  ...cluster,
  propose: (command: KvCommand, at?: string) =>
    Effect.map(cluster.propose(command, at), (reply) => replyOf(command, reply)),
  read: <A>(f: (state: KvState) => A, at?: string) => cluster.read(({ state }) => f(state as KvState), at)
})

/** The service of a node below the methods. */
export type Raft = ReturnType<Parameters<typeof internals.methodsAt>[0]>

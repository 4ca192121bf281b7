/** `KvMachine` below its methods: one copy without a node, and its services on a node of a test. */
import { RaftError } from "@effect-raft/core/RaftError"
import { type MachineNode, RaftNode } from "@effect-raft/core/RaftNode"
import type { ApplyMeta, CommandMeta } from "@effect-raft/core/StateMachine"
import type { ClusterOf } from "@effect-raft/testing/internal/cluster/TestCluster"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import { constVoid } from "effect/Function"
import * as Layer from "effect/Layer"
import type { WatchRequest } from "../../src/internal/watch/WatchCodec.ts"
import { type KvCommand, KvMachine, type KvState } from "../../src/KvMachine.ts"
import * as RemoteStreams from "@effect-raft/core/internal/machines/live/RemoteStreams"
import { standalone } from "../../../core/test/machine/Standalone.ts"

const { internals } = KvMachine

export const { machine } = internals

/** The success of a command, or the fields of its error. */
export interface Reply {
  readonly _tag: string
  readonly value?: unknown
  readonly [field: string]: unknown
}

/** The reply to a command, as plain data. */
export const replyOf = (command: KvCommand, reply: Uint8Array): Reply => {
  const { isError, value } = internals.machine.decodeReply(command._tag, reply)
  const error = value instanceof RaftError ? value.reason : value
  return isError ? { ...(error as Reply) } : { _tag: "Done", value }
}

/** The bytes with which a client opens a watch. */
export const watchRequest = (
  request: WatchRequest,
  client: { readonly internals: Pick<typeof internals, "machine"> } = KvMachine
): Uint8Array => RemoteStreams.encodeStreamRequest(client.internals.machine, { _tag: "Watch", ...request })

/** Without a node nothing is scheduled, so the test sends `LeaseExpire` itself. */
export const withoutSchedule = (meta: ApplyMeta): CommandMeta => ({
  ...meta,
  caller: { kind: "operator", id: null },
  schedule: constVoid,
  cancel: constVoid
})

/** A copy of the machine. */
export const make = (historyBytes?: number) => {
  const defined = historyBytes === undefined ? KvMachine : KvMachine.withHistory(historyBytes)
  const instance = standalone(defined.internals.machine)
  return {
    ...instance,
    apply: (command: KvCommand, meta: ApplyMeta) =>
      replyOf(command, machine.encodeReply(instance.apply(command, withoutSchedule(meta)))),
    view: () => instance.view().state as KvState
  }
}

export type KvCluster = ClusterOf<typeof KvMachine>

/** What `KvMachine.layer` provides, from these parts. */
export const layerWith = (
  methods: KvMachine["Service"],
  node: () => RaftNode["Service"] & Omit<MachineNode<KvState, KvCommand>, "status">
) =>
  Layer.syncContext(() => {
    const raft = node()
    const status = Effect.map(raft.status, ({ machines }) => machines[0]!)
    return Context.make(KvMachine, methods).pipe(
      Context.add(RaftNode, raft),
      Context.add(KvMachine.Node, { ...raft, status })
    )
  })

/** The store's machine, without sessions, on a node of a test cluster. */
export const layerOn = (cluster: Pick<KvCluster, "methods" | "node">, nodeId: string) =>
  layerWith(cluster.methods(nodeId), () => cluster.node(nodeId))

/** The cluster, with a `propose` that takes any command as a value, at `at` or at any running node. */
export const withPropose = (cluster: KvCluster) => ({
  ...cluster,
  propose: (command: KvCommand, at = cluster.nodeIds.find(cluster.isRunning)!) =>
    Effect.map(cluster.drive(cluster.channel(at).propose(machine.command.encode(command))), (reply) =>
      replyOf(command, reply)
    )
})

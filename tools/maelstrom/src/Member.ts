/**
 * The Raft node of a Maelstrom process, which starts after `init`.
 */
import * as NodePath from "node:path"
import type { Consistency } from "@effect-raft/core/StateMachine"
import type { RaftError } from "@effect-raft/core/RaftError"
import { RaftTransport } from "@effect-raft/core/RaftTransport"
import * as RaftStorage from "@effect-raft/core/RaftStorage"
import type { NodeId } from "@effect-raft/core/internal/model/NodeId"
import * as FileStorage from "@effect-raft/storage-file/FileStorage"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as LinKv from "./LinKv.ts"
import { LinKvMachine } from "./LinKv.ts"
import * as MaelstromTransport from "./MaelstromTransport.ts"
import type * as Message from "./Message.ts"

export interface Member {
  readonly nodeId: NodeId
  readonly nodeIds: ReadonlyArray<string>
  readonly store: LinKv.LinKv
  /** Takes a message of another node. Returns an error message if it is invalid. */
  readonly receive: MaelstromTransport.MaelstromTransport["receive"]
  /** Never succeeds; fails when the node has stopped by itself. */
  readonly failure: Effect.Effect<never, RaftError>
}

export interface MemberOptions {
  readonly init: Message.Init
  readonly send: (message: Message.Envelope) => boolean
  /** Each node uses a directory in it; in memory if it is missing. */
  readonly directory: string | undefined
  readonly consistency: Consistency
  readonly electionTimeoutMillis: number
  readonly heartbeatIntervalMillis: number
  readonly requestTimeoutMillis: number
}

/** Starts the node. It stops when the Scope closes. */
export const make = Effect.fnUntraced(function* (options: MemberOptions) {
  const { init, send, directory, consistency } = options
  const { receive, transport } = MaelstromTransport.make(send)
  const context = yield* Layer.build(
    LinKvMachine.layer({
      // Maelstrom retries by itself, and expects an answer within its own timeout.
      exactlyOnce: false,
      clusterName: "maelstrom",
      nodeId: init.node_id,
      // On this network, the address of a node is its name.
      members: Object.fromEntries(init.node_ids.map((id) => [id, id])),
      config: {
        electionTimeout: options.electionTimeoutMillis,
        heartbeatInterval: options.heartbeatIntervalMillis,
        requestTimeout: options.requestTimeoutMillis
      }
    }).pipe(
      Layer.provide(Layer.succeed(RaftTransport, transport)),
      Layer.provide(directory === undefined ? RaftStorage.layerMemory : filesBelow(directory))
    )
  )
  const raft = Context.get(context, LinKvMachine.Node)
  return {
    nodeId: raft.nodeId,
    nodeIds: init.node_ids,
    store: LinKv.make({ machine: Context.get(context, LinKvMachine), consistency }),
    receive,
    failure: raft.failure
  } satisfies Member
})

const filesBelow = (directory: string) =>
  FileStorage.layer({ directory: ({ nodeId }) => NodePath.join(directory, nodeId) })

/** Whether `init` is a repetition of the message that started this node. */
export const isCalled = (member: Member, init: Message.Init): boolean =>
  member.nodeId === init.node_id && member.nodeIds.join("\n") === init.node_ids.join("\n")

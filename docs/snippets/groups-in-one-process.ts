import { Context, Effect, Layer } from "effect"
import { Groups, RaftNode } from "@effect-raft/core"
import { NodeRaft } from "@effect-raft/node"
import { FileStorage } from "@effect-raft/storage-file"
import { TcpTransport } from "@effect-raft/transport-tcp"
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import { Counter } from "./Counter.ts"

const nodeId = "n1"
const members = { n1: "127.0.0.1:7001" }
const groupCount = 2

const openGroup = Effect.fnUntraced(function* (groupId: string) {
  const context = yield* Counter.layer({ nodeId, members, groupId }).pipe(
    Layer.provide([FileStorage.layer({ directory: `data/counters/${groupId}` }), NodeRaft.layerHeap]),
    // Effect builds each layer only once. Without `fresh`, the groups would share their common layers.
    Layer.fresh,
    Layer.build
  )
  return { counter: Context.get(context, Counter), node: Context.get(context, RaftNode.RaftNode) }
})

const main = Effect.gen(function* () {
  const groupIds = Array.from({ length: groupCount }, (_, index) => Groups.idOf(index, groupCount))
  const groups = yield* Effect.forEach(groupIds, (groupId) => openGroup(groupId))

  // "Help" and "Jolene" hash to different groups, so the first run logs 1, 1 and 2.
  for (const key of ["Help", "Jolene", "Help"]) {
    const { counter } = groups[Groups.indexOf(key, groupCount)]!
    const total = yield* counter.Increment({ by: 1 })
    yield* Effect.log(`${key}: ${total}`)
  }

  // If a group fails, the process exits, so that it can be restarted.
  return yield* Effect.raceAllFirst(groups.map(({ node }) => node.failure))
})

const transport = TcpTransport.layer({ listen: members[nodeId] })
NodeRuntime.runMain(main.pipe(Effect.scoped, Effect.provide(transport)))

/**
 * `node node.ts NODE-ID GROUP-INDEX GROUP-COUNT` runs one node of one group. Example: `node node.ts n1 0 2`
 */
import { Effect, Layer, Schedule } from "effect"
import { Groups } from "@effect-raft/core"
import { Dashboard } from "@effect-raft/dashboard"
import { NodeRaft } from "@effect-raft/node"
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import { addressOf, membersOf, nodeIds } from "./places.ts"
import { Tally } from "./Tally.ts"

const nodeId = process.argv[2] ?? "n1"
const index = Number(process.argv[3] ?? 0)
const count = Number(process.argv[4] ?? 1)
const groupId = Groups.idOf(index, count)

const node = NodeRaft.layer(Tally, {
  groupId,
  preferredLeader: Groups.preferredLeaderOf(index, nodeIds),
  http: addressOf("http", nodeId, index),
  clients: addressOf("clients", nodeId, index),
  directory: `data/votes/${groupId}/${nodeId}`,
  nodeId,
  members: membersOf(index)
})

// Prune tells the state machine which group it is, and after a split deletes the songs of the other groups.
// It is safe to repeat, so every node calls it at every start.
const prune = Tally.use((tally) => tally.Prune({ place: index, count })).pipe(
  Effect.retry({
    while: (error) => error._tag === "RaftError" && (error.isRetryable || error.outcome === "unknown"),
    schedule: Schedule.spaced("1 second")
  }),
  Effect.repeat({ until: (isDone) => isDone })
)

const app = Layer.provideMerge(Dashboard.layer, node)
const pruneAndKeepRunning = Effect.andThen(prune, Effect.never)
NodeRuntime.runMain(NodeRaft.launch(app, pruneAndKeepRunning))

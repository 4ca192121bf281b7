/** Some of a node's groups: `node PROGRAM OPTIONS`. It tells its parent's probe which of them it leads, and exits with the parent. */
import * as Groups from "@effect-raft/core/Groups"
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import { type ProcessOptions, Store } from "./Store.ts"

const { clients, count, directory, indexes, members, nodeId } = JSON.parse(
  process.argv[2] ?? ""
) as ProcessOptions

const start = (index: number) =>
  Store.layer({
    nodeId,
    members,
    groupId: Groups.idOf(index, count),
    preferredLeader: Groups.preferredLeaderOf(index, Object.keys(members))
  }).pipe(Layer.fresh, Layer.build, Effect.map(Context.get(Store.Node)))

Effect.gen(function* () {
  const nodes = yield* Effect.forEach(indexes, start, { concurrency: "unbounded" })
  const figures = Effect.map(
    Effect.forEach(nodes, ({ status }) => status),
    (statuses) => ({ leaders: statuses.filter(({ role }) => role === "Leader").length })
  )
  const runSync = Effect.runSyncWith(yield* Effect.context())
  process.on("message", () => process.send?.(runSync(figures)))
  process.on("disconnect", () => process.exit(0))
  return yield* Effect.raceAllFirst(nodes.map(({ failure }) => failure))
}).pipe(
  Effect.scoped,
  Effect.provide(NodeRaft.layerServices({ listen: members[nodeId]!, clients, directory })),
  NodeRuntime.runMain
)

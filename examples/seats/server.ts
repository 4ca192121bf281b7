import { Config } from "effect"
import { Archive } from "@effect-raft/archive"
import { NodeLog, NodeRaft } from "@effect-raft/node"
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import { Seats } from "./Seats.ts"

const options = Config.all({
  node: NodeRaft.optionsFromEnv({}),
  url: Config.String("ARCHIVE"),
  restore: Config.String("RESTORE").pipe(Config.withDefault(undefined))
}).pipe(Config.map(({ node, restore, url }) => ({ ...node, archive: Archive.make({ url, restore }) })))

NodeRaft.launch(NodeRaft.layerConfig(Seats, options)).pipe(NodeLog.provide, NodeRuntime.runMain)

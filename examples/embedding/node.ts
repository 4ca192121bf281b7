import { Config, Schema } from "effect"
import { NodeRaft } from "@effect-raft/node"
import { Counter } from "./Counter.ts"

export const node = NodeRaft.layerConfig(Counter, {
  nodeId: Config.String("NODE_ID"),
  members: Config.Record(Schema.String, Schema.String, "MEMBERS"),
  directory: Config.String("DATA").pipe(Config.withDefault("data")),
  config: { electionTimeout: Config.Duration("ELECTION_TIMEOUT").pipe(Config.withDefault(undefined)) }
})

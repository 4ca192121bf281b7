import { Effect } from "effect"
import { NodeRaft } from "@effect-raft/node"
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import { copy } from "./copy.ts"
import { FrozenStock } from "./FrozenStock.ts"
import { SqlStock } from "./SqlStock.ts"

const client = NodeRaft.layerClient([FrozenStock, SqlStock], { endpoints: ["127.0.0.1:7201"] })

copy.pipe(
  Effect.flatMap((count) => Effect.log(`Copied ${count} items`)),
  Effect.provide(client),
  NodeRuntime.runMain
)

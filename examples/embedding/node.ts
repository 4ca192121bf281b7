import { NodeRaft } from "@effect-raft/node"
import { Counter } from "./Counter.ts"

const options = NodeRaft.optionsFromEnv({ directory: "data", config: { requestTimeout: "5 seconds" } })

export const node = NodeRaft.layerConfig(Counter, options)

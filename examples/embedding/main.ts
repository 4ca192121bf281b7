import { Layer, Logger } from "effect"
import { NodeRaft } from "@effect-raft/node"
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import { node } from "./node.ts"

node.pipe(Layer.provide(Logger.layer([Logger.consoleJson])), NodeRaft.launch, NodeRuntime.runMain)

/** A node of one member in memory, with its HTTP server on a free port. */
import * as RaftStorage from "@effect-raft/core/RaftStorage"
import * as RaftTransport from "@effect-raft/core/RaftTransport"
import * as Layer from "effect/Layer"
import * as LongTimeouts from "../../../../tools/vitest/LongTimeouts.ts"
import * as NodeHttp from "../../src/NodeHttp.ts"
import { Total } from "./Total.ts"

export const layerNode = Total.layer({
  nodeId: "n1",
  members: { n1: "memory:1" },
  config: LongTimeouts.soleConfig
}).pipe(Layer.provide([RaftTransport.layerMemory, RaftStorage.layerMemory]))

export const layer = (options?: Partial<NodeHttp.Options & NodeHttp.Security>) =>
  Layer.provideMerge(NodeHttp.layer({ listen: "127.0.0.1:0", ...options }), layerNode)

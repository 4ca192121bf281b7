/**
 * A real node for tests of the HTTP server. It is the only member of its cluster, runs the state machine
 * `Total` in the test's process, and has its storage and its transport in memory.
 */
import * as RaftStorage from "@effect-raft/core/RaftStorage"
import * as RaftTransport from "@effect-raft/core/RaftTransport"
import * as Layer from "effect/Layer"
import * as LongTimeouts from "../../../../tools/vitest/LongTimeouts.ts"
import * as NodeHttp from "../../src/NodeHttp.ts"
import { Total } from "./Total.ts"

/** The node alone, for a test that builds its own server or needs none. */
export const layerNode = Total.layer({
  nodeId: "n1",
  members: { n1: "memory:1" },
  config: LongTimeouts.soleConfig
}).pipe(Layer.provide([RaftTransport.layerMemory, RaftStorage.layerMemory]))

/** The node with its HTTP server, which by default listens on a free local port. */
export const layer = (options?: Partial<NodeHttp.Options & NodeHttp.Security>) =>
  Layer.provideMerge(NodeHttp.layer({ listen: "127.0.0.1:0", ...options }), layerNode)

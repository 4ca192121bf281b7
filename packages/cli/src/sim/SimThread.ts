/**
 * The entry point of a worker thread of `effect-raft sim`. `SimRuns` starts the threads, and sends each one
 * seed at a time. The thread runs the simulation for that seed, and replies with the result.
 *
 * This file is loaded by its path, not imported. So its name also appears in `SimRuns.ts`, and among the
 * entry points in `tools/build/bundle.ts`.
 */
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import * as NodeWorkerRunner from "@effect/platform-node/NodeWorkerRunner"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as RpcServer from "effect/rpc/RpcServer"
import { runHere, SimRpcs } from "./SimRuns.ts"

const Handlers = SimRpcs.toLayer({
  Run: ({ seed, settings }) => Effect.sync(() => runHere(seed, settings))
})

RpcServer.layer(SimRpcs).pipe(
  Layer.provide(Handlers),
  Layer.provide(RpcServer.layerProtocolWorkerRunner),
  Layer.provide(NodeWorkerRunner.layer),
  Layer.launch,
  NodeRuntime.runMain
)

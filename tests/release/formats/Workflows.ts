/**
 * Records a data directory with a sleeping, a finished and a dead workflow, and starts a node on such a
 * directory. Effect's engine chooses the ids of a workflow and of its steps, and encodes their results. If
 * any of that changed, a stored workflow would be stuck, or repeat its steps.
 */
import type { RaftConfig } from "@effect-raft/core/RaftConfig"
import * as RaftTransport from "@effect-raft/core/RaftTransport"
import * as FileStorage from "@effect-raft/storage-file/FileStorage"
import { ClusterMachine } from "@effect-raft/workflows/ClusterMachine"
import * as RaftRunner from "@effect-raft/workflows/RaftRunner"
import * as RaftWorkflows from "@effect-raft/workflows/RaftWorkflows"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as LongTimeouts from "../../../tools/vitest/LongTimeouts.ts"
import * as Orders from "../upgrade/Orders.ts"

/** The recorded orders. All three are approved, and the first one sleeps for an hour. */
export const orders = {
  sleeping: { id: "sleeping", sleepMillis: 3_600_000 },
  finished: { id: "finished", sleepMillis: 10 },
  dead: { id: "dead", sleepMillis: 10 }
}

/** The only member of the cluster. Its transport is in memory, so nothing listens at this address. */
export const member = { id: "n1", address: "127.0.0.1:7001" }

/** A single node on `directory`, with a runner. Small segments keep the recording small. */
export const layerNode = (directory: string, config?: RaftConfig) =>
  RaftWorkflows.layer.pipe(
    Layer.provideMerge(RaftRunner.layerMemory),
    Layer.provideMerge(
      ClusterMachine.layer({
        nodeId: member.id,
        members: { [member.id]: member.address },
        config: { ...LongTimeouts.soleConfig, ...config }
      })
    ),
    Layer.provide([FileStorage.layer({ directory, segmentBytes: 65_536 }), RaftTransport.layerMemory])
  )

/** The node with the orders. */
export const layer = (directory: string, options: Orders.Options) =>
  Layer.provideMerge(Orders.layer(options), layerNode(directory))

const startAndApprove = (order: Orders.Order) => Effect.tap(Orders.start(order), Orders.approve)

export const record = (directory: string) =>
  Effect.gen(function* () {
    const sleeping = yield* startAndApprove(orders.sleeping)
    yield* Orders.awaitState(yield* startAndApprove(orders.finished), "completed")
    yield* Orders.awaitState(yield* startAndApprove(orders.dead), "failed")
    yield* Orders.awaitState(sleeping, "suspended")
  }).pipe(Effect.provide(layer(directory, { onStep: () => {}, hasBug: () => true })))

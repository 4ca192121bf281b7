/**
 * The calls that the storage engines of a simulated cluster are in. Faults aim at them, and the summary
 * counts the crashes that hit one.
 */
import type { NodeId } from "@effect-raft/core/Identity"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import type { EngineCall } from "../cluster/OnDiskCluster.ts"
import type { FaultyDisk } from "../disk/FaultyDisk.ts"
import type { Counters } from "./Coverage.ts"

const crashCounters = {
  apply: "crashesInApply",
  flush: "crashesInFlush",
  export: "crashesInExport",
  install: "crashesInInstall"
} as const satisfies Record<EngineCall, keyof Counters>

const callCounters: Partial<Record<EngineCall, keyof Counters>> = {
  flush: "statesFlushed",
  export: "statesCopied",
  install: "statesInstalled"
}

export const make = (counters: Counters) => {
  const running = new Set<{ readonly nodeId: NodeId; readonly call: EngineCall }>()
  const awaited = new Map<EngineCall, Deferred.Deferred<NodeId>>()

  const begin = (nodeId: NodeId, call: EngineCall) => {
    const begun = { nodeId, call }
    running.add(begun)
    const next = awaited.get(call)
    awaited.delete(call)
    if (next !== undefined) Deferred.doneUnsafe(next, Effect.succeed(nodeId))
    const counter = callCounters[call]
    if (counter !== undefined) counters[counter] += 1
    return begun
  }

  return {
    /** For `OnDiskCluster.make`. */
    onCall: (nodeId: NodeId, call: EngineCall) =>
      Effect.asVoid(
        Effect.acquireRelease(
          Effect.sync(() => begin(nodeId, call)),
          (begun) => Effect.sync(() => running.delete(begun))
        )
      ),

    /** Waits until any node begins this call, and returns that node. */
    awaitCall: (call: EngineCall): Effect.Effect<NodeId> =>
      Effect.suspend(() => {
        if (!awaited.has(call)) awaited.set(call, Deferred.makeUnsafe())
        return Deferred.await(awaited.get(call)!)
      }),

    countCrashes: (disk: FaultyDisk): FaultyDisk => ({
      ...disk,
      crash: (owner, fate) =>
        Effect.suspend(() => {
          for (const each of running)
            if (each.nodeId === owner.nodeId && running.delete(each)) counters[crashCounters[each.call]] += 1
          return disk.crash(owner, fate)
        })
    })
  }
}

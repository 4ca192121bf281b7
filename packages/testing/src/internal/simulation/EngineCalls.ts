/**
 * Tracks the calls that nodes make to their storage engine, which is the user's `OnDiskStateMachine`.
 * `ServiceSimulation` makes one tracker for each cluster. The fault `CrashInCall` uses it to crash a node in
 * the middle of a call, and the run's summary shows how many calls there were, and how many a crash has hit.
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

/** The counters of calls that have begun. Calls of `apply` are not counted. */
const callCounters: Partial<Record<EngineCall, keyof Counters>> = {
  flush: "statesFlushed",
  export: "statesCopied",
  install: "statesInstalled"
}

interface RunningCall {
  readonly nodeId: NodeId
  readonly call: EngineCall
}

export const make = (counters: Counters) => {
  /** The calls that have begun, and have neither ended nor been hit by a crash. */
  const running = new Set<RunningCall>()
  /** For each kind of call that a fault is waiting for, a Deferred that gets the next node to begin one. */
  const awaited = new Map<EngineCall, Deferred.Deferred<NodeId>>()

  const begin = (nodeId: NodeId, call: EngineCall): RunningCall => {
    const runningCall = { nodeId, call }
    running.add(runningCall)
    const nextCaller = awaited.get(call)
    awaited.delete(call)
    if (nextCaller !== undefined) Deferred.doneUnsafe(nextCaller, Effect.succeed(nodeId))
    const counter = callCounters[call]
    if (counter !== undefined) counters[counter] += 1
    return runningCall
  }

  return {
    /** The option `onCall` of `OnDiskCluster.make`. The call counts as running until the Scope closes. */
    onCall: (nodeId: NodeId, call: EngineCall) =>
      Effect.asVoid(
        Effect.acquireRelease(
          Effect.sync(() => begin(nodeId, call)),
          (runningCall) => Effect.sync(() => running.delete(runningCall))
        )
      ),

    /** Waits until any node begins this call, and returns that node. */
    awaitCall: (call: EngineCall): Effect.Effect<NodeId> =>
      Effect.suspend(() => {
        return Deferred.await(awaited.getOrInsertComputed(call, () => Deferred.makeUnsafe()))
      }),

    /** Wraps a disk, so that a crash of a node is counted once for each call that the node is in. */
    countCrashes: (disk: FaultyDisk): FaultyDisk => ({
      ...disk,
      crash: (owner, fate) =>
        Effect.suspend(() => {
          for (const runningCall of running) {
            if (runningCall.nodeId !== owner.nodeId) continue
            running.delete(runningCall)
            counters[crashCounters[runningCall.call]] += 1
          }
          return disk.crash(owner, fate)
        })
    })
  }
}

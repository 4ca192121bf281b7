/**
 * Compares the results that storage engines return for each command. Only the leader's result reaches a
 * client, so without this check a follower whose state is wrong would go unnoticed until it leads.
 */
import type { NodeId } from "@effect-raft/core/Identity"
import type { RaftTrace } from "@effect-raft/core/unstable"
import * as Bytes from "effect/Bytes"
import { Violation } from "./Invariant.ts"

/** Returns the function that makes the tracer for a run of a node. */
export const make = (
  describeCommand: (command: Uint8Array) => string,
  violate: (violation: Violation) => never
) => {
  const firsts = new Map<number, { readonly nodeId: NodeId; readonly result: Uint8Array }>()
  return (nodeId: NodeId): RaftTrace.RaftTracer => ({
    onApplied: ({ index, payload }, result) => {
      if (!(result instanceof Uint8Array)) return
      const first = firsts.get(index)
      if (first === undefined) return void firsts.set(index, { nodeId, result })
      if (Bytes.Equivalence(first.result, result)) return
      const detail =
        `its result for the command ${describeCommand(payload)} at index ${index} is ${show(result)}, but ${first.nodeId} returned ` +
        `${show(first.result)}. Check that apply is deterministic, that it stores the position atomically with its writes, and that an export is pinned`
      violate(new Violation("Divergence", nodeId, detail))
    }
  })
}

const show = (result: Uint8Array): string => JSON.stringify(new TextDecoder().decode(result.subarray(0, 200)))

/**
 * Compares the results that the storage engines of different nodes return for each command, in a test cluster
 * of `OnDiskRaft` (see `OnDiskCluster`). Only the leader's result reaches a client. Without this check, a
 * follower whose state is wrong would therefore go unnoticed until it becomes the leader. The engines'
 * exports can't be compared, because equal states may be exported as different bytes.
 */
import type { NodeId } from "@effect-raft/core/Identity"
import type { RaftTrace } from "@effect-raft/core/unstable"
import * as Bytes from "effect/Bytes"
import { Violation } from "./Invariant.ts"

/**
 * Makes the comparison for one cluster, as a function that creates a node's tracer each time the node starts.
 * If two results differ, the tracer calls `violate`, which fails the test.
 */
export const make = (
  describeCommand: (command: Uint8Array) => string,
  violate: (violation: Violation) => never
) => {
  /** For each log index, the first result that any node has returned. */
  const firstResults = new Map<number, { readonly nodeId: NodeId; readonly result: Uint8Array }>()
  return (nodeId: NodeId): RaftTrace.RaftTracer => ({
    onApplied: ({ index, payload }, result) => {
      // An entry that is not a command has no result.
      if (!(result instanceof Uint8Array)) return
      const first = firstResults.get(index)
      if (first === undefined) {
        firstResults.set(index, { nodeId, result })
        return
      }
      if (Bytes.Equivalence(first.result, result)) return
      const detail =
        `its result for the command ${describeCommand(payload)} at index ${index} is ${show(result)}, but ${first.nodeId} returned ` +
        `${show(first.result)}. Check that apply is deterministic, that it stores the position atomically with its writes, and that an export is pinned`
      violate(new Violation("Divergence", nodeId, detail))
    }
  })
}

/** How many bytes of a result a message shows. */
const shownBytes = 200

const show = (result: Uint8Array): string =>
  JSON.stringify(new TextDecoder().decode(result.subarray(0, shownBytes)))

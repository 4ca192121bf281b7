/**
 * Simulates examples/kv-on-raft, the key-value service of docs/tutorials/build-a-service-on-raft.md, with the
 * example's own simulation. That dies unless the answers are linearizable and the nodes' snapshots agree.
 */
import * as Effect from "effect/Effect"
import { simulate } from "../../examples/kv-on-raft/Simulation.ts"

export const run = async (seed: number) => {
  const { counters, operations } = await Effect.runPromise(simulate({ seed, runs: 1 }))
  const { depositions, pagesRead, recoveries, snapshotsCompared, snapshotsInstalled } = counters
  const knownOutcomes = operations - counters.unknownOutcomes
  const reached = { knownOutcomes, depositions, pagesRead, recoveries, snapshotsCompared, snapshotsInstalled }
  return { failure: undefined, reached }
}

/**
 * Simulated runs of `OnDiskRaft` with a correct storage engine, whose nodes crash while it applies commands,
 * flushes, exports a copy of its state, or installs one.
 */
import * as Effect from "effect/Effect"
import * as Struct from "effect/Struct"
import * as RaftTest from "../../src/RaftTest.ts"
import { layer, service, workload } from "./TextEngine.ts"

/** Rejects if a check fails. */
export const run = async (seed: number) => {
  const { counters, operations } = await Effect.runPromise(
    RaftTest.simulateOnDisk(layer(), service, workload, { duration: "8 seconds", seed, runs: 1 })
  )
  const reached = {
    knownOutcomes: operations - counters.unknownOutcomes,
    ...Struct.pick(counters, [
      "snapshotsTaken",
      "statesCopied",
      "statesInstalled",
      "pagesRead",
      "wipedDisks"
    ]),
    ...Struct.pick(counters, ["crashesInApply", "crashesInFlush", "crashesInExport", "crashesInInstall"])
  }
  return { failure: undefined, reached }
}

/**
 * The simulator on the write-ahead log: whole clusters of nodes on files that lose and tear writes, and fail. All
 * checks pass, all kinds of failures occur, and a seed gives the same run again.
 */
import * as Machine from "../../core/test/fixtures/MachineClass.ts"
import * as Simulate from "@effect-raft/testing/internal/simulation/Simulate"
import type { Workload } from "@effect-raft/testing/internal/simulation/Workload"
import * as DrawPlan from "@effect-raft/testing/internal/simulation/DrawPlan"
import * as Simulation from "@effect-raft/testing/internal/simulation/Simulation"
import * as SimulatedFiles from "../src/SimulatedFiles.ts"
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"

class Total extends Machine.Service("test/Total", {
  command: Schema.String,
  reply: Schema.Int,
  make: Machine.reducer({
    state: Schema.Int,
    initial: 0,
    apply: (total, command: string) => ({ state: total + command.length, reply: total + command.length })
  })
}) {}

const workload: Workload<string, number> = {
  next: ({ client, count }) => ({ _tag: "Propose", command: `${client}.${count}.`.padEnd(count % 700, "x") })
}

describe("the simulator on the write-ahead log", () => {
  it.effect("all checks pass with torn, failing and full disks", () =>
    Effect.gen(function* () {
      const { counters } = yield* Simulate.simulate(Total, workload, {
        seed: 1,
        runs: 40,
        durationMillis: 5_000,
        operationsPerSecond: 50,
        disks: SimulatedFiles.make
      })
      for (const met of [
        "tornWrites",
        "failedFsyncs",
        "failedWrites",
        "segmentsRolled",
        "segmentsRemoved",
        "segmentsReused",
        "tailsCut",
        "recoveries",
        "snapshotsInstalled"
      ] as const) {
        assert.isAbove(counters[met], 0, met)
      }
    })
  )

  it("the same seed gives the same run, byte for byte", () => {
    const run = () => {
      const plan = DrawPlan.draw("7", { durationMillis: 2_000, size: 3, operationsPerSecond: 100 })
      const { trace } = Simulation.run(Total, workload, plan, {
        trace: true,
        disks: SimulatedFiles.make
      })
      return trace.join("\n")
    }
    const first = run()
    assert.isAbove(first.length, 10_000)
    assert.strictEqual(run(), first)
  })
})

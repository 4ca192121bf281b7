/**
 * Simulated runs in which the nodes' wall clocks are wrong by up to a year, in addition to the other faults
 * that each seed selects. `wrong-clocks.test.ts` uses them. The state machines, from the fixture `Alarms`,
 * schedule timers.
 */
import * as DrawPlan from "@effect-raft/testing/internal/simulation/DrawPlan"
import * as Simulation from "@effect-raft/testing/internal/simulation/Simulation"
import * as Alarms from "../../../../tests/support/fixtures/Alarms.ts"

/**
 * Runs one simulation for each seed. Throws if one of the simulator's properties does not hold, for example
 * if the cluster elects no leader in the end.
 */
export const run = (seeds: { readonly first: number; readonly last: number }): void => {
  for (let seed = seeds.first; seed <= seeds.last; seed++) {
    const plan = DrawPlan.draw(`clocks ${seed}`, {
      durationMillis: 8_000,
      operationsPerSecond: 10,
      wrongClocks: true
    })
    const { failure } = Simulation.runApplication(Alarms.application, plan)
    if (failure !== undefined)
      throw new Error(`seed ${seed}: ${failure.property}: ${failure.message}`, { cause: failure })
  }
}

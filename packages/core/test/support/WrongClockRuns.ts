/**
 * Simulated runs in which the nodes' wall clocks are wrong by up to a year, in addition to the other faults
 * that each seed selects. The state machines, from the fixture `Alarms`, schedule timers.
 */
import * as DrawPlan from "@effect-raft/testing/internal/simulation/DrawPlan"
import * as Simulation from "@effect-raft/testing/internal/simulation/Simulation"
import * as Alarms from "../../../../tests/support/fixtures/Alarms.ts"

export const run = (seed: number, trace: boolean) => {
  const bounds = { durationMillis: 8_000, operationsPerSecond: 10, wrongClocks: true }
  const plan = DrawPlan.draw(`clocks ${seed}`, bounds)
  const { counters, failure } = Simulation.runApplication(Alarms.application, plan, { trace })
  return { failure, reached: { timersFired: counters.timersFired, depositions: counters.depositions } }
}

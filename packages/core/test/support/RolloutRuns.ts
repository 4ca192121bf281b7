/**
 * Simulated runs in which every node restarts with a new version, among the usual faults. The simulator fails
 * a run in which a node stops with `HistoryChanged` or `StateDiverged`, or is not checked in the end.
 */
import { assert } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import * as DrawPlan from "@effect-raft/testing/internal/simulation/DrawPlan"
import type { Plan, ScheduledFault } from "@effect-raft/testing/internal/simulation/Plan"
import * as Simulation from "@effect-raft/testing/internal/simulation/Simulation"
import * as RaftTest from "@effect-raft/testing/RaftTest"
import { NodeId } from "../../src/Identity.ts"
import * as StateMachine from "../../src/StateMachine.ts"

const payload = { by: Schema.Int }

class SumV0 extends StateMachine.Service<SumV0>()("test/Sum", {
  state: Schema.Int,
  initial: 0,
  commands: { Add: { payload, apply: (sum, { by }) => ({ state: sum + by }) } }
}) {}

class Sum extends StateMachine.Service<Sum>()("test/Sum", {
  previous: SumV0,
  state: Schema.Struct({ sum: Schema.Int, fees: Schema.Int }),
  migrate: (sum) => ({ sum, fees: 0 }),
  commands: {
    Add: { payload, apply: ({ fees, sum }, { by }) => ({ state: { sum: sum + by - 1, fees: fees + 1 } }) }
  }
}) {}

const sums = RaftTest.workload(Sum, { next: ({ rng }) => ({ _tag: "Add", by: rng.within([1, 100]) }) })

const drawPlan = (seed: number): Plan => {
  const plan = DrawPlan.draw(`rollout ${seed}`, {
    durationMillis: 6_000,
    operationsPerSecond: 20,
    clients: 2
  })
  const restarts = Array.from({ length: plan.size + (plan.spares ?? 0) }, (_, at): ScheduledFault => ({
    atMillis: 1_000 + 400 * at,
    forMillis: 200,
    fault: { _tag: "Restart", node: NodeId.make(`n${at + 1}`) }
  }))
  const backup: ScheduledFault = {
    atMillis: 5_000,
    forMillis: 500,
    fault: { _tag: "Backup", node: "leader" }
  }
  return { ...plan, rollsOut: true, faults: [...plan.faults, ...restarts, backup] }
}

/** Returns how often the runs have reached each situation that could raise a false alarm. */
export const run = (
  seeds: ReadonlyArray<number>,
  { machine, workload }: RaftTest.WorkloadFor<StateMachine.Any> = sums
) => {
  const seen = { recoveries: 0, snapshotsInstalled: 0, backupsRestored: 0, upgrades: 0 }
  for (const seed of seeds) {
    const { counters, failure } = Simulation.run(
      machine as typeof Sum,
      workload as never,
      drawPlan(seed),
      {},
      (cluster) =>
        Effect.succeed(
          Effect.sync(() => {
            seen.upgrades += Math.max(...cluster.nodeIds.map((id) => cluster.hosted(id).replica.version()))
            return undefined
          })
        )
    )
    assert.isUndefined(failure?.message, `seed ${seed}`)
    for (const name of ["recoveries", "snapshotsInstalled", "backupsRestored"] as const)
      seen[name] += counters[name]
  }
  return seen
}

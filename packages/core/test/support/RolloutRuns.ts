/**
 * Simulates _rollouts_: runs in which one node after another restarts with a new version of the state
 * machine, while the simulator injects its usual random faults.
 *
 * Nodes compare digests of their states with those that they have recorded earlier, and with those of their
 * peers. A correct upgrade must not make these checks raise a false alarm. The simulator fails a run in which
 * a node stops with `HistoryChanged` or `StateDiverged`, or in which a node's state has not been checked by
 * the end.
 */
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import * as Struct from "effect/Struct"
import type { Nodes } from "@effect-raft/testing/internal/cluster/Nodes"
import * as DrawPlan from "@effect-raft/testing/internal/simulation/DrawPlan"
import type { Plan, ScheduledFault } from "@effect-raft/testing/internal/simulation/Plan"
import * as Simulation from "@effect-raft/testing/internal/simulation/Simulation"
import * as RaftTest from "@effect-raft/testing/RaftTest"
import { NodeId } from "../../src/Identity.ts"
import * as StateMachine from "../../src/StateMachine.ts"

const payload = { by: Schema.Int }

/** The old version of the default state machine. */
class SumV0 extends StateMachine.Service<SumV0>()("test/Sum", {
  state: Schema.Int,
  initial: 0,
  commands: { Add: { payload, apply: (sum, { by }) => ({ state: sum + by }) } }
}) {}

/** The new version has another state, and `Add` computes another sum, because it charges a fee of 1. */
class Sum extends StateMachine.Service<Sum>()("test/Sum", {
  previous: SumV0,
  state: Schema.Struct({ sum: Schema.Int, fees: Schema.Int }),
  migrate: (sum) => ({ sum, fees: 0 }),
  commands: {
    Add: { payload, apply: ({ fees, sum }, { by }) => ({ state: { sum: sum + by - 1, fees: fees + 1 } }) }
  }
}) {}

const sumWorkload = RaftTest.workload(Sum, { next: ({ rng }) => ({ _tag: "Add", by: rng.within([1, 100]) }) })

/** Draws a run of six seconds with random faults, and adds a rolling restart and a backup to it. */
const drawPlan = (seed: number): Plan => {
  const plan = DrawPlan.draw(`rollout ${seed}`, {
    durationMillis: 6_000,
    operationsPerSecond: 20,
    clients: 2
  })
  // With `rollsOut`, a node gets the new version at its first restart. These restarts do not overlap.
  const nodeCount = plan.size + (plan.spares ?? 0)
  const restarts = Array.from({ length: nodeCount }, (_, position): ScheduledFault => ({
    atMillis: 1_000 + 400 * position,
    forMillis: 200,
    fault: { _tag: "Restart", node: NodeId.make(`n${position + 1}`) }
  }))
  // If the backup is completed, the simulator checks it by restoring it after the run.
  const backup: ScheduledFault = {
    atMillis: 5_000,
    forMillis: 500,
    fault: { _tag: "Backup", node: "leader" }
  }
  return { ...plan, rollsOut: true, faults: [...plan.faults, ...restarts, backup] }
}

/** Simulates one rollout, and counts the situations that could raise a false alarm. */
export const run = (
  seed: number,
  trace: boolean,
  workload: RaftTest.WorkloadFor<StateMachine.Any> = sumWorkload
) => {
  let upgrades = 0
  /**
   * The simulator runs this as a final check, after the cluster has recovered. It only counts, so it returns
   * `undefined`, which means that it has found no error.
   */
  const countUpgrades = (cluster: Nodes) =>
    Effect.sync(() => {
      // Versions start at 0, so the highest version is the number of upgrades.
      const versions = cluster.nodeIds.map((nodeId) => cluster.hosted(nodeId).replica.version())
      upgrades = Math.max(...versions)
      return undefined
    })

  const { counters, failure } = Simulation.runApplication(
    { machines: [workload.machine], workloads: [workload] },
    drawPlan(seed),
    { trace },
    (cluster) => Effect.succeed(countUpgrades(cluster))
  )
  const situations = Struct.pick(counters, ["recoveries", "snapshotsInstalled", "backupsRestored"])
  return { failure, reached: { ...situations, upgrades } }
}

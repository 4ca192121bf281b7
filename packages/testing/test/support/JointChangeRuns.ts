/**
 * Simulates the replacement of all voters at once by joint consensus (Raft paper, section 6), during
 * partitions and crashes. The old and the new voters have no node in common, so if either group could decide
 * alone, the cluster could split in two.
 *
 * A _plan_ lists the faults of a simulated run. The simulator's own random plans rarely have such a change,
 * so this file makes its own. The simulator does the checking: a run fails if an invariant of Raft is
 * violated, if the clients' results are wrong, or if the cluster does not recover after the faults.
 */
import { NodeId } from "@effect-raft/core/Identity"
import * as StateMachine from "@effect-raft/core/StateMachine"
import * as Schema from "effect/Schema"
import { makeRng } from "../../src/internal/Rng.ts"
import * as DrawPlan from "../../src/internal/simulation/DrawPlan.ts"
import type { Fault, Plan, ScheduledFault } from "../../src/internal/simulation/Plan.ts"
import * as Simulation from "../../src/internal/simulation/Simulation.ts"

/** A single text that clients set and read. */
class Register extends StateMachine.Service<Register>()("test/Register", {
  state: Schema.String,
  initial: "",
  commands: { Set: { payload: { text: Schema.String }, apply: (_, { text }) => ({ state: text }) } }
}) {}

const nodes = ["n1", "n2", "n3", "n4", "n5", "n6"].map((id) => NodeId.make(id))
const halves = [nodes.slice(0, 3), nodes.slice(3)]

// Each round has one change of the voters.
const roundMillis = 4_000
const rounds = 4

/** When the voters are replaced, counted from the start of the round. */
const replaceAtMillis = 2_000

/** A fault strikes this long after the change was requested, which is about the time that it takes. */
const faultDelayMillis = [0, 60] as const

/**
 * The two halves take turns as the voters, and are cut off from each other around the time of each change. n1
 * to n3 create the cluster, and n4 to n6 begin as _spares_: running nodes that are not yet members.
 */
const drawPlan = (seed: string): Plan => {
  const rng = makeRng(seed)
  const plan = DrawPlan.faultFreePlan(seed, {
    size: 3,
    durationMillis: rounds * roundMillis,
    operationsPerSecond: 10
  })
  const faults: Array<ScheduledFault> = []
  for (let round = 0; round < rounds; round++) {
    const schedule = (afterMillis: number, fault: Fault, { forMillis } = { forMillis: 0 }) =>
      faults.push({ atMillis: round * roundMillis + afterMillis, forMillis, fault })

    // The other half joins as learners, 300 ms apart, and then replaces the voters.
    const newVoters = halves[(round + 1) % 2]!
    for (const [index, nodeId] of newVoters.entries())
      schedule(800 + 300 * index, {
        _tag: "ChangeMembership",
        change: { _tag: "AddLearner", nodeId, address: `memory:${nodeId}` }
      })
    schedule(replaceAtMillis, {
      _tag: "ChangeMembership",
      change: { _tag: "ReplaceVoters", voters: newVoters, mayRemove: nodes }
    })

    // A partition separates the old voters from the new ones. In half of the rounds, the leader also crashes.
    const partitionAtMillis = replaceAtMillis + rng.within(faultDelayMillis)
    schedule(partitionAtMillis, { _tag: "Partition", groups: halves }, { forMillis: 1_500 })
    if (rng.happens(0.5)) {
      const crashAtMillis = replaceAtMillis + rng.within(faultDelayMillis)
      schedule(crashAtMillis, { _tag: "Crash", node: "leader", keepsUnsynced: false }, { forMillis: 200 })
    }
  }
  return {
    ...plan,
    spares: 3,
    network: { ...plan.network, delayMillis: [1, 20] },
    faults: faults.sort((one, other) => one.atMillis - other.atMillis)
  }
}

/** A workload returns a function of the state to ask for a linearizable read. */
const readText = (text: string) => text

export const run = (seed: number, trace: boolean) => {
  const { counters, failure } = Simulation.run(
    Register,
    {
      next: ({ client, count, rng }) =>
        rng.happens(0.4) ? readText : { _tag: "Set", text: `${client}.${count}` }
    },
    drawPlan(`joint ${seed}`),
    { trace }
  )
  return { failure, reached: { jointChanges: counters.jointChanges } }
}

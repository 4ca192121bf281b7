/**
 * The voters are replaced by joint consensus (paper, section 6) during partitions and crashes. Here the old
 * and the new voters have no node in common, which is rare in an ordinary plan.
 */
import { NodeId } from "@effect-raft/core/Identity"
import * as StateMachine from "@effect-raft/core/StateMachine"
import { assert, it } from "@effect/vitest"
import * as Schema from "effect/Schema"
import { makeRng } from "../../src/internal/Rng.ts"
import * as DrawPlan from "../../src/internal/simulation/DrawPlan.ts"
import type { Fault, Plan, ScheduledFault } from "../../src/internal/simulation/Plan.ts"
import * as Simulation from "../../src/internal/simulation/Simulation.ts"
import { scaled } from "../../../../tools/vitest/Scale.ts"

class Register extends StateMachine.Service<Register>()("test/Register", {
  state: Schema.String,
  initial: "",
  commands: { Set: { payload: { text: Schema.String }, apply: (_, { text }) => ({ state: text }) } }
}) {}

const nodes = ["n1", "n2", "n3", "n4", "n5", "n6"].map((id) => NodeId.make(id))
const halves = [nodes.slice(0, 3), nodes.slice(3)]
const roundMillis = 4_000
const rounds = 4

/** The halves take turns as the voters, and are cut off from each other at some point in each change. */
const drawPlan = (seed: string): Plan => {
  const rng = makeRng(seed)
  const plan = DrawPlan.faultFreePlan(seed, {
    size: 3,
    durationMillis: rounds * roundMillis,
    operationsPerSecond: 10
  })
  const faults: Array<ScheduledFault> = []
  for (let round = 0; round < rounds; round++) {
    const add = (afterMillis: number, fault: Fault, forMillis = 0) =>
      faults.push({ atMillis: round * roundMillis + afterMillis, forMillis, fault })
    const voters = halves[(round + 1) % 2]!
    for (const [at, nodeId] of voters.entries())
      add(800 + 300 * at, {
        _tag: "ChangeMembership",
        change: { _tag: "AddLearner", nodeId, address: `memory:${nodeId}` }
      })
    add(2_000, { _tag: "ChangeMembership", change: { _tag: "ReplaceVoters", voters, mayRemove: nodes } })
    add(2_000 + rng.within([0, 60]), { _tag: "Partition", groups: halves }, 1_500)
    if (rng.happens(0.5))
      add(2_000 + rng.within([0, 60]), { _tag: "Crash", node: "leader", keepsUnsynced: false }, 200)
  }
  return {
    ...plan,
    spares: 3,
    network: { ...plan.network, delayMillis: [1, 20] },
    faults: faults.sort((one, other) => one.atMillis - other.atMillis)
  }
}

it("a cluster stays safe and recovers while all of its voters are replaced at once", () => {
  let jointChanges = 0
  for (let seed = 1; seed <= scaled(8); seed++) {
    const { counters, failure } = Simulation.run(
      Register,
      {
        next: ({ client, count, rng }) =>
          rng.happens(0.4) ? (text: string) => text : { _tag: "Set", text: `${client}.${count}` }
      },
      drawPlan(`joint ${seed}`)
    )
    assert.isUndefined(failure, `seed ${seed}`)
    jointChanges += counters.jointChanges
  }
  assert.isAtLeast(jointChanges, scaled(8))
})

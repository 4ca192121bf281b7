/** Tests when `effect-raft up` takes a node for removed from its cluster. The statuses are made up. */
import * as NodeServices from "@effect/platform-node/NodeServices"
import type * as Admin from "@effect-raft/node/Admin"
import { expect, layer } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as ClusterPlan from "../../src/cluster/ClusterPlan.ts"
import * as Removals from "../../src/cluster/Removals.ts"
import { temporaryDirectory } from "../../../../tests/support/Command.ts"

/** Plans three nodes. `report` makes the views in which each named node lists these voters, and n1 leads. */
const prepare = Effect.gen(function* () {
  const plan = yield* ClusterPlan.resolve({ directory: yield* temporaryDirectory }, () =>
    Effect.succeed(20_000)
  )
  const report = (votersByNode: Readonly<Record<string, ReadonlyArray<string>>>) =>
    plan.nodes.map((node) => {
      const members = votersByNode[node.id]?.map((id) => ({ id, membership: "voter" }))
      const status = members && {
        nodeId: node.id,
        role: node.id === "n1" ? "Leader" : "Follower",
        term: 1,
        members
      }
      return {
        plan: node,
        processState: { _tag: "Starting" } as const,
        status: status as Admin.Status | undefined
      }
    })
  return { plan, report }
})

const two = ["n1", "n2"]
const three = ["n1", "n2", "n3"]

layer(NodeServices.layer)("a node of `up`", (it) => {
  it.effect("is removed once a majority says so, in later runs too, until it is a member again", () =>
    Effect.gen(function* () {
      const { plan, report } = yield* prepare
      const removals = yield* Removals.make(plan)
      const isRemovedInNextRun = Effect.map(Removals.make(plan), ({ has }) => has("n3"))

      yield* removals.update(report({ n1: two, n2: three }))
      expect([removals.has("n3"), yield* isRemovedInNextRun]).toEqual([false, false])
      yield* removals.update(report({ n1: two, n2: two }))
      expect([removals.has("n3"), yield* isRemovedInNextRun]).toEqual([true, true])
      yield* removals.update(report({ n1: three, n2: three }))
      expect([removals.has("n3"), yield* isRemovedInNextRun]).toEqual([false, false])
    })
  )

  it.effect("is not taken for removed while it is being added", () =>
    Effect.gen(function* () {
      const { plan, report } = yield* prepare
      const removals = yield* Removals.make({ ...plan, nodes: plan.nodes.slice(0, 2) })
      yield* removals.update(report({ n1: two, n2: two }))
      expect(removals.has("n3")).toBe(false)
    })
  )
})

/** Runs a workload's subscribers, and gives them the items that they should have received. */
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import { LogIndex, type Machine, Replica } from "@effect-raft/core/unstable"
import type { Cluster } from "../cluster/TestCluster.ts"
import { makeDice } from "../network/LinkFaults.ts"
import type { Plan } from "./Plan.ts"
import type { Workload } from "./Workload.ts"

/** Returns the check for the end of the run. */
export const start = <Command, Reply, View>(
  machine: Machine<Command, Reply, View>,
  { subscribers }: Workload<Command, View>,
  { seed }: Plan,
  { appliedAt, nodeIds, raft }: Pick<Cluster<Command, Reply, View>, "appliedAt" | "nodeIds" | "raft">
): Effect.Effect<Effect.Effect<string | undefined>, never, Scope.Scope> => {
  if (subscribers === undefined) return Effect.succeed(Effect.succeed(undefined))
  const dice = makeDice(`${seed}/subscribers`)

  const expected = (request: Uint8Array): ReadonlyArray<Uint8Array> => {
    const replica = Replica.make(machine)
    const items: Array<Uint8Array> = []
    const subscription = replica.subscribe!(request, () => undefined)
    for (let index = LogIndex.plus(LogIndex.zero, 1); ; index = LogIndex.plus(index, 1)) {
      for (let item = subscription.next(); item !== undefined; item = subscription.next()) items.push(item)
      const entry = appliedAt(index)
      if (entry === undefined) return items
      replica.apply(entry)
    }
  }

  return Effect.map(
    subscribers({ nodeIds, dice, subscribe: (nodeId, request) => raft(nodeId).subscribe(request) }),
    (check) => Effect.suspend(() => check(expected))
  )
}

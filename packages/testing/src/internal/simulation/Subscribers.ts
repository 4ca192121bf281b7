/** Runs a workload's subscribers, and gives them the items that they should have received. */
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import type { NodeId } from "@effect-raft/core/Identity"
import { type Channel, LogIndex, Replica } from "@effect-raft/core/unstable"
import type { Nodes } from "../cluster/Nodes.ts"
import type { Internals } from "../invariants/MachineChecks.ts"
import { makeRng } from "../network/LinkFaults.ts"
import type { Plan } from "./Plan.ts"
import type { Streams, Workload } from "./Workload.ts"

/** Returns the check for the end of the run. */
export const start = <Methods>(
  { machine, makeMethods }: Internals,
  { subscribers }: Pick<Workload<never, never, Methods>, "subscribers">,
  { seed }: Plan,
  { appliedAt, local, nodeIds }: Pick<Nodes, "appliedAt" | "local" | "nodeIds">
): Effect.Effect<Effect.Effect<string | undefined>, never, Scope.Scope> => {
  if (subscribers === undefined) return Effect.succeed(Effect.succeed(undefined))
  const rng = makeRng(`${seed}/subscribers`)

  const expected = (request: Uint8Array): ReadonlyArray<Uint8Array> => {
    const replica = Replica.make(machine)
    const items: Array<Uint8Array> = []
    const subscription = replica.subscribe(request, () => undefined)
    for (let index = LogIndex.plus(LogIndex.zero, 1); ; index = LogIndex.plus(index, 1)) {
      for (let item = subscription.next(); item !== undefined; item = subscription.next()) items.push(item)
      const entry = appliedAt(index)
      if (entry === undefined) return items
      replica.apply(entry)
    }
  }

  const makeStreams = (subscribe: Channel["subscribe"]) =>
    makeMethods({ propose: onlyStreams, query: onlyStreams, subscribe }) as Streams<Methods>
  const at = (nodeId: NodeId) =>
    makeStreams((options) => Stream.suspend(() => local(nodeId).channel.subscribe(options)))
  const faultless = makeStreams(({ request }) =>
    Stream.suspend(() => Stream.fromIterable(expected(request())))
  )

  return Effect.map(subscribers({ nodeIds, rng, at }), (check) => Effect.suspend(() => check(faultless)))
}

const onlyStreams = () => Effect.die(new Error("the subscribers of a simulation may only follow streams"))

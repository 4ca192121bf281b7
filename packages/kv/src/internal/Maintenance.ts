/**
 * The background work of the store. It is part of the machine's own layers, because a node without it would keep the locks
 * of crashed clients forever, and nothing would say why.
 */
import * as Leadership from "@effect-raft/core/Leadership"
import type * as RaftNode from "@effect-raft/core/RaftNode"
import type { Class } from "@effect-raft/core/StateMachine"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as LeaseExpiry from "./LeaseExpiry.ts"
import * as Quota from "./Quota.ts"
import * as Logins from "./auth/Logins.ts"
import type { KvState } from "./machine/KvState.ts"

/** On a node: expires leases while it is the leader, warns before the quota is reached, and lets clients log in. */
export const layer = <Self, Name extends string, Command, Methods extends LeaseExpiry.Methods>(
  machine: Class<Self, Name, KvState, Command, Methods>
): Layer.Layer<never, never, Self | RaftNode.Of<Self>> =>
  Layer.effectDiscard(
    Effect.gen(function* () {
      const node = yield* machine.Node
      yield* Logins.accept(node)
      yield* Effect.forkScoped(Quota.warn(node))
      const expiry = Leadership.run(machine, () => machine.use(LeaseExpiry.run))
      // It fails only with the node, which logs why.
      yield* Effect.forkScoped(Effect.ignore(expiry))
    })
  )

/** Makes the machine's `layer` and `layerMemory` do that work. */
export const addTo = <Self, Name extends string, Command, Methods extends LeaseExpiry.Methods>(
  machine: Class<Self, Name, KvState, Command, Methods>
): Class<Self, Name, KvState, Command, Methods> => {
  const { layer: node, layerMemory: memory } = machine
  return Object.assign(machine, {
    layer: (options: RaftNode.Options) => Layer.provideMerge(layer(machine), node(options)),
    layerMemory: Layer.provideMerge(
      Layer.effectDiscard(Effect.forkScoped(machine.use(LeaseExpiry.run))),
      memory
    )
  })
}

import * as Context from "effect/Context"
import type * as Effect from "effect/Effect"

/**
 * What `NodeRaft.launch` runs when it is asked to stop, while the node still works. A web server adds its
 * drain here.
 */
export const Drains = Context.Reference<Set<Effect.Effect<void>> | undefined>("@effect-raft/core/Drains", {
  defaultValue: () => undefined
})

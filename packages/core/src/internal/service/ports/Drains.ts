import * as Context from "effect/Context"
import type * as Effect from "effect/Effect"

/**
 * The _drains_ of a process: effects that let its work in progress finish before its node stops. A web server
 * adds one that stops taking requests and waits for the open ones.
 *
 * `NodeRaft.launch` provides the set. When it is asked to stop, it runs all drains concurrently, while the
 * node still works. Without `launch`, the value is `undefined`.
 */
export const Drains = Context.Reference<Set<Effect.Effect<void>> | undefined>("@effect-raft/core/Drains", {
  defaultValue: () => undefined
})

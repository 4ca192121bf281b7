/**
 * Give each task its own argument.
 *
 * Go: a goroutine runs later than its `go` statement. Before Go 1.22 all iterations of a loop shared one
 * variable, so `go func() { rpc(i) }()` could read the last value of `i` every time. The fix is to pass `i`
 * as an argument, which is evaluated at once.
 *
 * Effect: a forked fiber starts when its parent waits, so this mistake happens every time: see
 * `sharedVariable`. `Effect.forEach` calls a function with each element.
 */
import * as Arr from "effect/Array"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import { runAlone } from "./runAlone.ts"

const rpc = (peer: number) => Effect.succeed(peer)

/** Wrong: every fiber reads `peer` after the loop has ended. Returns `[5, 5, 5, 5, 5]`. */
export const sharedVariable = Effect.gen(function* () {
  const fibers: Array<Fiber.Fiber<number>> = []
  let peer = 0
  for (; peer < 5; peer++) {
    fibers.push(yield* Effect.forkChild(Effect.suspend(() => rpc(peer))))
  }
  return yield* Fiber.joinAll(fibers)
})

/** Right: every fiber has its own `peer`. Returns `[0, 1, 2, 3, 4]`. */
export const ownArgument = Effect.forEach(Arr.range(0, 4), (peer) => rpc(peer), { concurrency: "unbounded" })

runAlone(import.meta, Effect.all({ sharedVariable, ownArgument }))

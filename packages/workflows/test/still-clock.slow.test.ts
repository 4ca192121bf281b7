/** Runners on nodes that are composed by hand stop while the `TestClock` stands still. */
import { RaftStorage, RaftTransport } from "@effect-raft/core"
import { it } from "@effect/vitest"
import { Effect, Exit, Layer, Logger, Scope } from "effect"
import { TestClock } from "effect/testing"
import { ClusterMachine } from "../src/ClusterMachine.ts"
import * as RaftRunner from "../src/RaftRunner.ts"

const members = { n1: "n1", n2: "n2", n3: "n3" }
const memory = Layer.mergeAll(RaftTransport.layerMemory, RaftStorage.layerMemory, Logger.layer([]))

const start = Effect.fnUntraced(function* (nodeId: string) {
  const scope = yield* Scope.fork(yield* Effect.scope)
  const runner = yield* Layer.buildWithScope(ClusterMachine.layer({ nodeId, members }), scope)
  return {
    run: Effect.provide(Layer.buildWithScope(Layer.fresh(RaftRunner.layerMemory), scope), runner),
    close: Scope.close(scope, Exit.void)
  }
})

for (const concurrency of [1, 3])
  it.effect.each([false, true])(
    `three runners close, ${concurrency} at a time, with the leader last: %s`,
    (isReversed) =>
      Effect.gen(function* () {
        const all = yield* Effect.forEach(Object.keys(members), start)
        yield* Effect.forEach(all, ({ run }) => run)
        yield* TestClock.adjust("2 seconds")
        yield* Effect.forEach(isReversed ? all.toReversed() : all, ({ close }) => close, { concurrency })
      }).pipe(Effect.scoped, Effect.provide(memory)),
    60_000
  )

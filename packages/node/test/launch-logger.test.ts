/** `NodeRaft.launch` logs as the application's node does. */
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Logger from "effect/Logger"
import * as References from "effect/References"
import * as TestClock from "effect/testing/TestClock"
import * as TestConsole from "effect/testing/TestConsole"
import { Total } from "./support/Total.ts"

/** Returns the lines that say that the node leads. */
const launchWith = Effect.fnUntraced(function* (logging: Layer.Layer<never>) {
  const app = Layer.provide(Total.layerMemory, logging)
  yield* Effect.forkScoped(NodeRaft.launch(app), { startImmediately: true })
  yield* Effect.replicateEffect(TestClock.adjust("1 second"), 10)
  return (yield* TestConsole.logLines).map(String).filter((line) => line.includes("leads in term"))
})

it.effect("a Logger and annotations that are provided to the node apply to the lines of launch", () =>
  Effect.gen(function* () {
    const annotations = Layer.succeed(References.CurrentLogAnnotations, { service: "shop" })
    const lines = yield* launchWith(Layer.merge(Logger.layer([Logger.consoleJson]), annotations))
    assert.lengthOf(lines, 1)
    assert.match(lines[0]!, /^\{.*"service":"shop"/)
  })
)

it.effect("a minimum level that is provided to the node silences launch", () =>
  Effect.gen(function* () {
    assert.deepStrictEqual(yield* launchWith(Layer.succeed(References.MinimumLogLevel, "Warn")), [])
  })
)

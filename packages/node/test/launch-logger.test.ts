/**
 * Tests that `NodeRaft.launch` writes its own log lines with the log settings that the application has
 * provided to its node, although `launch` runs outside the node's layer.
 *
 * The node is in memory, on virtual time. As a sample of the lines of `launch`, the tests use the one which
 * says that the node has become leader.
 */
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Logger from "effect/Logger"
import * as References from "effect/References"
import * as TestClock from "effect/testing/TestClock"
import * as TestConsole from "effect/testing/TestConsole"
import { Total } from "./support/Total.ts"

/** Launches a node with these log settings, and returns the printed lines which say that it leads. */
const leaderLinesWith = Effect.fnUntraced(function* (logging: Layer.Layer<never>) {
  const app = Layer.provide(Total.layerMemory, logging)
  yield* Effect.forkScoped(NodeRaft.launch(app), { startImmediately: true })
  // Ten seconds are ample for the election, and for the second by which `launch` delays its line.
  yield* Effect.replicateEffect(TestClock.adjust("1 second"), 10)
  return (yield* TestConsole.logLines).map(String).filter((line) => line.includes("leads in term"))
})

it.effect("a Logger and annotations that are provided to the node apply to the lines of launch", () =>
  Effect.gen(function* () {
    const annotations = Layer.succeed(References.CurrentLogAnnotations, { service: "shop" })
    const lines = yield* leaderLinesWith(Layer.merge(Logger.layer([Logger.consoleJson]), annotations))
    assert.lengthOf(lines, 1)
    // The line is JSON, and has the annotation.
    assert.match(lines[0]!, /^\{.*"service":"shop"/)
  })
)

it.effect("a minimum level that is provided to the node silences launch", () =>
  Effect.gen(function* () {
    assert.deepStrictEqual(yield* leaderLinesWith(Layer.succeed(References.MinimumLogLevel, "Warn")), [])
  })
)

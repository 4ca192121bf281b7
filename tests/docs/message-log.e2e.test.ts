/**
 * Runs examples/message-log, the example of docs/guides/machines/own-storage-engine.md, as its README says.
 *
 * Its main.ts does the checking. It starts three processes, sends 100 messages to each partition, and
 * meanwhile kills a leader. Then it restarts that node, and prints a line for each partition of which the
 * node has all messages.
 */
import { assert } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Command from "../support/Command.ts"
import * as Examples from "../support/Examples.ts"

const files = ["Api", "Database", "Log", "Partition", "main", "node"].map(
  (name) => `examples/message-log/${name}.ts`
)

const partitionCount = 3

Command.scenario("the message log loses and repeats no message when a leader is killed", () =>
  Effect.gen(function* () {
    const { start } = yield* Examples.install(files)
    const main = yield* start("main.ts")
    assert.strictEqual(yield* main.ended, 0)
    const completePartitions = main.stdout().match(/has all 100 messages, each once and in order/g) ?? []
    assert.lengthOf(completePartitions, partitionCount)
  })
)

/** The example of docs/guides/machines/own-storage-engine.md, as its README runs it. */
import { assert } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Command from "../support/Command.ts"
import * as Examples from "../support/Examples.ts"

const files = ["Api", "Database", "Log", "Partition", "main", "node"].map(
  (name) => `examples/message-log/${name}.ts`
)

Command.scenario("three processes lose a leader, and no message", () =>
  Effect.gen(function* () {
    const main = yield* (yield* Examples.install(files)).start("main.ts")
    assert.strictEqual(yield* main.ended, 0)
    assert.lengthOf(main.stdout().match(/has all 100 messages, each once and in order/g) ?? [], 3)
  })
)

/** The lin-kv machine gives the answers that Maelstrom specifies. */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as LinKv from "../src/LinKv.ts"
import * as Message from "../src/Message.ts"

it.effect("a compare-and-set writes only over the expected value, or creates the key if it may", () =>
  Effect.gen(function* () {
    const { answer } = LinKv.make({ machine: yield* LinKv.LinKvMachine, consistency: "linearizable" })
    const cas = (from: string, to: string, create_if_not_exists = false) =>
      answer({ type: "cas", key: "1", from, to, create_if_not_exists })
    assert.deepInclude(yield* cas("1", "2"), { code: Message.keyDoesNotExist })
    assert.deepStrictEqual(yield* cas("1", "2", true), { type: "cas_ok" })
    assert.deepInclude(yield* cas("1", "3", true), { code: Message.preconditionFailed })
    assert.deepStrictEqual(yield* cas("2", "3"), { type: "cas_ok" })
    assert.deepStrictEqual(yield* answer({ type: "read", key: "1" }), { type: "read_ok", value: 3 })
  }).pipe(Effect.provide(LinKv.LinKvMachine.layerMemory))
)

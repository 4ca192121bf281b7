/** Options in Effect's notation, and the mistakes that JavaScript or a configuration file allows in them. */
import { assert, it } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as RaftClientTransport from "../../../src/RaftClientTransport.ts"
import * as RaftStorage from "../../../src/RaftStorage.ts"
import * as RaftTransport from "../../../src/RaftTransport.ts"
import { Bank } from "../../support/Bank.ts"
import { RaftNode } from "../../../src/RaftNode.ts"

const memory = Layer.mergeAll(
  RaftTransport.layerMemory,
  RaftStorage.layerMemory,
  RaftClientTransport.layerMemory
)

const start = (config: object) =>
  Layer.build(Layer.provide(Bank.layer({ nodeId: "n1", members: { n1: "memory:1" }, config }), memory))

it.effect("a node takes durations and sizes with units", () =>
  Effect.gen(function* () {
    const { config } = Context.get(
      yield* start({ electionTimeout: "2 seconds", maxCommandBytes: "4 MiB" }),
      RaftNode
    )
    assert.deepStrictEqual(
      [Duration.toMillis(config.electionTimeout), config.maxCommandBytes],
      [2000, 4 << 20]
    )
  })
)

it.effect.each([
  [{ electionTimeout: "soon" }, /^config.electionTimeout: invalid value "soon": expected a .* duration/],
  [
    { maxCommandBytes: "large" },
    /^config.maxCommandBytes: invalid value "large": expected .* a number of bytes/
  ],
  [
    { electionTimeoutMillis: 500 },
    /^config.electionTimeoutMillis: unknown option; did you mean electionTimeout\?/
  ],
  [{ preVote: false }, /^config.preVote: unknown option/],
  [{ requestTimeout: 0 }, /^config.requestTimeout: invalid value 0: expected a positive/]
] as const)("a node refuses %j", ([config, message]) =>
  Effect.map(Effect.flip(start(config)), (error) => assert.match(error.message, message))
)

it.effect("a client refuses an option that it does not know", () =>
  Effect.gen(function* () {
    const options = { endpoints: ["n1"], timeoutMs: 5 }
    const error = yield* Effect.flip(Layer.build(Layer.provide(Bank.layerClient(options), memory)))
    assert.match(error.message, /^timeoutMs: unknown option/)
  })
)

it.effect("a node refuses an invalid id", () =>
  Effect.map(
    Effect.flip(Layer.build(Layer.provide(Bank.layer({ nodeId: "a b", join: true }), memory))),
    ({ message }) => assert.include(message, 'nodeId: invalid value "a b": expected 1 to 64 letters')
  )
)

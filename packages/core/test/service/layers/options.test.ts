/**
 * Tests the options of a node's layer and a client's layer. Durations and sizes may have units. Invalid
 * options, which plain JavaScript or a configuration file can supply, must fail the layer with a message that
 * names them.
 */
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

/** Starts a single node. The type of `config` is loose, so that a test can pass invalid options. */
const startNode = (config: object) =>
  Layer.build(Layer.provide(Bank.layer({ nodeId: "n1", members: { n1: "memory:1" }, config }), memory))

it.effect("a node takes durations and sizes with units", () =>
  Effect.gen(function* () {
    const context = yield* startNode({ electionTimeout: "2 seconds", maxCommandBytes: "4 MiB" })
    const { config } = Context.get(context, RaftNode)
    assert.strictEqual(Duration.toMillis(config.electionTimeout), 2000)
    assert.strictEqual(config.maxCommandBytes, 4 * 1024 * 1024)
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
  // The internal configuration has this setting, but users cannot change it.
  [{ preVote: false }, /^config.preVote: unknown option/],
  [{ requestTimeout: 0 }, /^config.requestTimeout: invalid value 0: expected a positive/]
] as const)("a node refuses the config %j", ([config, message]) =>
  Effect.map(Effect.flip(startNode(config)), (error) => assert.match(error.message, message))
)

it.effect("a client refuses an option that it does not know", () =>
  Effect.gen(function* () {
    const options = { endpoints: ["n1"], timeoutMs: 5 }
    const error = yield* Effect.flip(Layer.build(Layer.provide(Bank.layerClient(options), memory)))
    assert.match(error.message, /^timeoutMs: unknown option/)
  })
)

it.effect("a node refuses an invalid id", () =>
  Effect.gen(function* () {
    const node = Layer.provide(Bank.layer({ nodeId: "a b", join: true }), memory)
    const error = yield* Effect.flip(Layer.build(node))
    assert.include(error.message, 'nodeId: invalid value "a b": expected 1 to 64 letters')
  })
)

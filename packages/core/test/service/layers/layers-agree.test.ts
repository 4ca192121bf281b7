/**
 * Tests that the three layers of a state machine agree on the values, errors and size limits of calls:
 * `layer`, which runs a node, `layerClient`, and `layerMemory`, which has no node. An application that was
 * tested on `layerMemory` must behave the same in a cluster.
 *
 * Each test runs once on each layer, in real time. The node is a single voter, and its storage and networks
 * are in memory.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import { RaftClientTransport } from "../../../src/RaftClientTransport.ts"
import * as RaftStorage from "../../../src/RaftStorage.ts"
import * as RaftTransport from "../../../src/RaftTransport.ts"
import * as StateMachine from "../../../src/StateMachine.ts"
import * as MemoryClientTransport from "../../../src/internal/service/ports/MemoryClientTransport.ts"
import { RaftNode } from "../../../src/RaftNode.ts"
import { specificOf } from "../../../src/RaftError.ts"

const namePayload = { name: Schema.String }

/** A list of names, with queries for the cases in which the layers could differ. */
class Names extends StateMachine.Service<Names>()("test/Names", {
  state: Schema.Array(Schema.String),
  initial: [],
  commands: { Add: { payload: namePayload, apply: (names, { name }) => ({ state: [...names, name] }) } },
  queries: {
    Has: { payload: namePayload, success: Schema.Boolean, read: (names, { name }) => names.includes(name) },
    /** The first UTF-16 code unit of a name. For an emoji, that is half of a surrogate pair. */
    Initial: { payload: namePayload, success: Schema.String, read: (_, { name }) => name.slice(0, 1) },
    /** Its answer violates its own Schema. */
    Half: { success: Schema.Int, read: () => 0.5 },
    Throws: {
      success: Schema.Int,
      read: (): number => {
        throw new Error("a mistake")
      }
    }
  }
}) {}

/** A single voter has no rival, so a short election timeout only starts it sooner. */
const config = { electionTimeout: 100, heartbeatInterval: 20, requestTimeout: "1 minute" } as const

const node = Names.layer({ nodeId: "n1", members: { n1: "memory:1" }, config }).pipe(
  Layer.provide([RaftTransport.layerMemory, RaftStorage.layerMemory])
)

/** Lets a client reach the node at the address "n1". */
const clientTransport = Layer.effect(
  RaftClientTransport,
  Effect.gen(function* () {
    const network = yield* MemoryClientTransport.make
    yield* network.listen("n1", (yield* RaftNode)["~clientService"])
    return network.transport
  })
)

const layers: Record<string, Layer.Layer<Names, unknown>> = {
  "on a node": node,
  "through a client": Names.layerClient({ endpoints: ["n1"], timeout: "1 minute" }).pipe(
    Layer.provide(Layer.provide(clientTransport, node))
  ),
  "in memory": Names.layerMemory
}

describe.each(Object.keys(layers))("%s", (where) => {
  const test = <E>(title: string, body: (names: Names["Service"]) => Effect.Effect<void, E>) =>
    it.live(title, () => Effect.provide(Names.use(body), layers[where]!))

  test("a query finds half of a surrogate pair that a command has stored", (names) =>
    Effect.gen(function* () {
      // The cut leaves half of the emoji, which UTF-8 cannot represent. The command and the query must change
      // it in the same way.
      const payload = { name: "hello😀".slice(0, 6) }
      yield* names.Add(payload)
      assert.isTrue(yield* names.Has(payload))
      assert.deepStrictEqual(yield* Stream.runHead(names.Has.changes(payload)), Option.some(true))
    }))

  test("half of a surrogate pair in an answer arrives as the replacement character, as UTF-8 encodes it", (names) =>
    Effect.map(names.Initial({ name: "😀" }), (initial) => assert.strictEqual(initial, "\ufffd")))

  test("a handler that throws, and an answer that does not match its schema, fail with InvalidQuery", (names) =>
    Effect.gen(function* () {
      for (const call of [names.Throws(), names.Half(), Stream.runDrain(names.Throws.changes())]) {
        const error = yield* Effect.flip(Effect.asVoid(call))
        assert.strictEqual(specificOf(error.reason)._tag, "InvalidQuery")
      }
    }))

  test("a command or query above maxCommandBytes is refused", (names) =>
    Effect.gen(function* () {
      // The default limit is 1 MiB, and the encoding adds a few bytes to the name.
      const payload = { name: "x".repeat(1024 * 1024) }
      const commandError = yield* Effect.flip(names.Add(payload))
      assert.strictEqual(specificOf(commandError.reason)._tag, "CommandTooLarge")
      const queryError = yield* Effect.flip(names.Has(payload))
      assert.match(queryError.message, /query.* at most 1048576 are allowed/)
    }))
})

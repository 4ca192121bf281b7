/** A query has the same values and limits on a node, through a client and in memory. */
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

const name = { name: Schema.String }

class Names extends StateMachine.Service<Names>()("test/Names", {
  state: Schema.Array(Schema.String),
  initial: [],
  commands: { Add: { payload: name, apply: (names, { name }) => ({ state: [...names, name] }) } },
  queries: {
    Has: { payload: name, success: Schema.Boolean, read: (names, { name }) => names.includes(name) },
    Initial: { payload: name, success: Schema.String, read: (_, { name }) => name.slice(0, 1) },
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
      const payload = { name: "hello😀".slice(0, 6) }
      yield* names.Add(payload)
      assert.isTrue(yield* names.Has(payload))
      assert.deepStrictEqual(yield* Stream.runHead(names.Has.changes(payload)), Option.some(true))
    }))

  test("an answer is what its encoding makes of it", (names) =>
    Effect.map(names.Initial({ name: "😀" }), (initial) => assert.strictEqual(initial, "\ufffd")))

  test("a handler that throws, and an answer that does not match its schema, are typed errors", (names) =>
    Effect.gen(function* () {
      for (const call of [names.Throws(), names.Half(), Stream.runDrain(names.Throws.changes())])
        assert.strictEqual(specificOf((yield* Effect.flip(Effect.asVoid(call))).reason)._tag, "InvalidQuery")
    }))

  test("a command or query above maxCommandBytes is refused", (names) =>
    Effect.gen(function* () {
      const payload = { name: "x".repeat(1024 * 1024) }
      assert.strictEqual(specificOf((yield* Effect.flip(names.Add(payload))).reason)._tag, "CommandTooLarge")
      assert.match((yield* Effect.flip(names.Has(payload))).message, /query.* at most 1048576 are allowed/)
    }))
})

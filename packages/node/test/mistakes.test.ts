/** Mistakes that the compiler finds, but Node does not: it runs TypeScript without checking the types. */
import * as StateMachine from "@effect-raft/core/StateMachine"
import * as NodeHttp from "@effect-raft/node/NodeHttp"
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Schema from "effect/Schema"
import { Total } from "./support/Total.ts"

const place = { nodeId: "n1", members: { n1: "127.0.0.1:7001" } }

it.effect.each([
  [
    { directory: "data", htpp: "127.0.0.1:7101" },
    /^htpp: unknown option; did you mean http\? Expected one of: .*http/
  ],
  [{ dir: "data" }, /^dir: unknown option/],
  [{}, /^directory: missing; expected the path/],
  [{ directory: "data", http: 7101 }, /^http: invalid value 7101: expected string or false or an object/],
  [{ directory: "data", clients: {} }, /^clients.listen: missing; expected an address/],
  [{ directory: "data", tls: null }, /^tls: invalid value null/]
] as const)("a node refuses the options %j", ([options, message]) =>
  Effect.gen(function* () {
    const error = yield* Effect.flip(Layer.build(NodeRaft.layer(Total, { ...place, ...options } as never)))
    assert.match(error.message, message)
  })
)

it.effect.each([
  "ann:classified",
  { user: "ann", password: "classified" },
  { name: undefined, password: "classified" },
  { name: "ann:1", password: "classified" }
])("a client refuses the user %j, and does not print the password", (user) =>
  Effect.gen(function* () {
    const layer = NodeRaft.layerClient(Total, { endpoints: ["127.0.0.1:7201"], user: user as never })
    const { message } = yield* Effect.flip(Layer.build(layer))
    assert.match(message, /^user\b.*expected .*name/)
    assert.notInclude(message, "classified")
  })
)

it.each([
  [{ paylod: {} }, /"Add" has an unknown field "paylod"; did you mean payload/],
  [{ error: [Schema.String] }, /"Add": error must be one Schema/]
])("a command with %j is refused", (fields: object, message) => {
  const commands = { Add: { ...fields, apply: (state: number) => ({ state }) } }
  const define = StateMachine.Service<Total>()
  assert.throws(() => define("test/Total", { state: Schema.Int, initial: 0, commands }), message)
})

it.effect("an invalid payload is named with its command and field, and is a bad request", () =>
  Effect.gen(function* () {
    const error = yield* Effect.flip(Total.use((total) => total.Add({ by: 1.5 })))
    assert.match(error.message, /Add: Expected an integer.* at \["by"\]/)
    assert.strictEqual(NodeHttp.toFailure(error).error, "BadRequest")
  }).pipe(Effect.provide(Total.layerMemory))
)

it.effect("a client does not print the password in an endpoint", () =>
  Effect.gen(function* () {
    const layer = NodeRaft.layerClient(Total, { endpoints: ["ann:classified@127.0.0.1:7201"] })
    assert.include((yield* Effect.flip(Layer.build(layer))).message, 'invalid address "…@127.0.0.1:7201"')
  })
)

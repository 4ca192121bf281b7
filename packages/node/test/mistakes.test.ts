/**
 * Tests the error messages for invalid options, definitions and payloads.
 *
 * The compiler would find most of these slips, but Node.js runs TypeScript without checking the types. So the
 * library checks at run time too, and the tests get past the compiler with casts such as `as never`. Invalid
 * options are refused before any file or socket is opened.
 */
import * as StateMachine from "@effect-raft/core/StateMachine"
import * as NodeHttp from "@effect-raft/node/NodeHttp"
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Schema from "effect/Schema"
import { Total } from "./support/Total.ts"

/** Valid options of a node, except that the required `directory` is left to each case. */
const baseOptions = { nodeId: "n1", members: { n1: "127.0.0.1:7001" } }

// Each case has the further options, and the expected message.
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
] as const)("a node refuses the options %j, and names the wrong one", ([options, message]) =>
  Effect.gen(function* () {
    const error = yield* Effect.flip(
      Layer.build(NodeRaft.layer(Total, { ...baseOptions, ...options } as never))
    )
    assert.match(error.message, message)
  })
)

// A valid `user` is `{ name, password }`, with no colon in the name. The password here is "classified".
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
])(
  "defining a command with the fields %j throws an error that names the wrong one",
  (fields: object, message) => {
    const commands = { Add: { ...fields, apply: (state: number) => ({ state }) } }
    const define = StateMachine.Service<Total>()
    assert.throws(() => define("test/Total", { state: Schema.Int, initial: 0, commands }), message)
  }
)

it.effect(
  "an invalid payload fails with an error that names the command and field, and is HTTP's BadRequest",
  () =>
    Effect.gen(function* () {
      const error = yield* Effect.flip(Total.use((total) => total.Add({ by: 1.5 })))
      assert.match(error.message, /Add: Expected an integer.* at \["by"\]/)
      assert.strictEqual(NodeHttp.toFailure(error).error, "BadRequest")
    }).pipe(Effect.provide(Total.layerMemory))
)

it.effect("a client refuses an endpoint that contains a password, and does not print the password", () =>
  Effect.gen(function* () {
    const layer = NodeRaft.layerClient(Total, { endpoints: ["ann:classified@127.0.0.1:7201"] })
    const { message } = yield* Effect.flip(Layer.build(layer))
    assert.include(message, 'invalid address "…@127.0.0.1:7201"')
  })
)

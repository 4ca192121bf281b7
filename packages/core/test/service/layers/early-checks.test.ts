/**
 * Tests two checks that run before a command enters the log: its `allow` rule, and the decoder for payloads
 * that arrive as JSON. Both must judge a payload as the node will when it applies the command. Otherwise a
 * caller could fill the log with commands that are then refused.
 *
 * The first test runs a real single node with in-memory storage. The second calls only the decoder.
 */
import { expect, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Schema from "effect/Schema"
import * as SchemaTransformation from "effect/SchemaTransformation"
import * as Caller from "../../../src/Caller.ts"
import * as Payloads from "../../../src/internal/service/http/Payloads.ts"
import { RaftNode } from "../../../src/RaftNode.ts"
import * as RaftStorage from "../../../src/RaftStorage.ts"
import * as RaftTransport from "../../../src/RaftTransport.ts"
import * as StateMachine from "../../../src/StateMachine.ts"

/**
 * Stores one name. Decoding turns the name into lower case, so the rule denies "Admin" only after decoding.
 */
class Name extends StateMachine.Service<Name>()("test/Name", {
  state: Schema.String,
  initial: "",
  commands: {
    Rename: {
      payload: { name: Schema.String.pipe(Schema.decode(SchemaTransformation.toLowerCase())) },
      allow: (_, { name }) => name !== "admin",
      apply: (_, { name }) => ({ state: name })
    }
  }
}) {}

const node = Name.layer({ nodeId: "n1", members: { n1: "memory:1" } }).pipe(
  Layer.provide([RaftTransport.layerMemory, RaftStorage.layerMemory])
)

it.effect("a command that `allow` denies only in its decoded form stays out of the log", () =>
  Effect.gen(function* () {
    const { Rename } = yield* Name
    const { status } = yield* RaftNode
    yield* Rename({ name: "Ann" })
    const { lastIndex } = yield* status
    expect(yield* Effect.flip(Rename({ name: "Admin" }))).toMatchObject({
      reason: { _tag: "Denied", cause: { _tag: "AccessDenied" } }
    })
    expect(yield* status).toMatchObject({ lastIndex })
  }).pipe(Effect.provideService(Caller.Current, Caller.web("ann")), Effect.provide(node))
)

it.effect("JSON that fails a check across the encoded fields is refused with that check's message", () =>
  Effect.gen(function* () {
    const range = Schema.Struct({ from: Schema.Int, to: Schema.Int })
    const isNotEmpty = Schema.makeFilter(({ from, to }: typeof range.Type) => from < to || "is empty")
    // Flip the Schema, add the check and flip it back, so that the check is on the encoded side. `rebuild`
    // turns the result into a Struct again, which `makeDecoder` needs.
    const { ast } = Schema.flip(Schema.flip(range).check(isNotEmpty))
    const decode = Payloads.makeDecoder(range.rebuild(ast))
    expect(yield* Effect.flip(decode({ from: 2, to: 1 }))).toEqual({ message: "is empty" })
  })
)

/** Tests the examples with which the dashboard's form starts a method's payload. */
import * as Schema from "effect/Schema"
import { expect, it } from "vitest"
import { describePayload } from "../src/internal/Examples.ts"

class Address extends Schema.Class<Address>("Address")({ street: Schema.String }) {}

interface Tree {
  readonly children: ReadonlyArray<Tree>
}
const Tree: Schema.Codec<Tree> = Schema.Struct({ children: Schema.Array(Schema.suspend(() => Tree)) })

const exampleOf = (field: Schema.Top) => describePayload({ field }).example["field"]

it.for<readonly [string, Schema.Top, Schema.Json]>([
  ["a text", Schema.String, "example"],
  ["a number", Schema.Number, 1],
  ["a number with a minimum", Schema.Number.check(Schema.isGreaterThan(5)), 10],
  ["a number that is sent as a text", Schema.FiniteFromString, "1"],
  ["a flag", Schema.Boolean, false],
  ["an annotated text", Schema.String.annotate({ examples: ["C8"] }), "C8"],
  ["an annotated big integer", Schema.BigInt.annotate({ examples: [7n] }), "7"],
  ["a choice", Schema.Literals(["red", "green"]), "red"],
  ["a nullable number", Schema.Union([Schema.Null, Schema.Int]), 1],
  ["a date", Schema.DateTimeUtc, "2030-01-01T12:00:00.000Z"],
  ["bytes", Schema.Uint8Array, "ZXhhbXBsZQ=="],
  ["a secret", Schema.Redacted(Schema.String), "example"],
  ["a list of classes", Schema.Array(Address), [{ street: "example" }]],
  ["a record", Schema.Record(Schema.String, Schema.Int), { key: 1 }],
  ["a recursive Schema", Tree, { children: [{ children: [] }] }]
])("the example of %s is plain", ([, field, expected]) => {
  expect(exampleOf(field)).toEqual(expected)
})

it.for<readonly [string, Schema.Codec<unknown, unknown>]>([
  ["a pattern", Schema.String.check(Schema.isPattern(/^[A-F][1-9]$/))],
  ["a range", Schema.Int.check(Schema.isBetween({ minimum: 18, maximum: 21 }))],
  ["a minimum length", Schema.Array(Schema.Int).check(Schema.isMinLength(3))],
  ["a template", Schema.TemplateLiteral(["user-", Schema.Int])],
  ["an option", Schema.Option(Schema.Int)],
  ["a duration", Schema.Duration],
  ["a map", Schema.ReadonlyMap(Schema.String, Address)],
  ["a tagged union", Schema.TaggedUnion({ Move: { to: Address }, Stay: {} })],
  ["any JSON", Schema.Json]
])("the example of %s is accepted by its Schema", ([, field]) => {
  expect(() => Schema.decodeUnknownSync(Schema.toCodecJson(field))(exampleOf(field))).not.toThrow()
})

it("a field that accepts no candidate still has an example of its type", () => {
  expect(exampleOf(Schema.String.check(Schema.makeFilter((text) => text === "open sesame")))).toBe("example")
})

it("optional fields are listed beside the example, and not in it", () => {
  const fields = {
    seat: Schema.String,
    seconds: Schema.optional(Schema.Int),
    note: Schema.optionalKey(Schema.String),
    kind: Schema.tag("Hold")
  }
  expect(describePayload(fields)).toEqual({
    example: { seat: "example" },
    optional: { seconds: 1, note: "example", kind: "Hold" }
  })
})

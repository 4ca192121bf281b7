import { assert, it } from "@effect/vitest"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import type * as AST from "effect/SchemaAST"
import { mapChildren, schemaOf } from "../../../src/internal/machines/state/AstTools.ts"

const toBoolean = () => Schema.Boolean.ast

it.each<[string, AST.AST, unknown]>([
  ["an Array", Schema.Array(Schema.String).ast, [true]],
  ["an Option", Schema.Option(Schema.String).ast, Option.some(true)],
  ["a Record", Schema.Record(Schema.String, Schema.String).ast, { key: true }],
  ["a suspended Schema", Schema.suspend(() => Schema.String).ast, true],
  ["a Union", Schema.NullOr(Schema.String).ast, true]
])("mapChildren maps the children of %s, and throws if Effect drops recur", (_, ast, mapped) => {
  assert.isTrue(Schema.is(schemaOf(mapChildren(ast, toBoolean)))(mapped))
  const withoutRecur = Object.create(ast, { recur: { value: undefined } }) as AST.AST
  assert.throws(() => mapChildren(withoutRecur, toBoolean), "has no method recur")
})

it("mapChildren leaves an AST without children as it is", () => {
  assert.strictEqual<AST.AST>(mapChildren(Schema.String.ast, toBoolean), Schema.String.ast)
})

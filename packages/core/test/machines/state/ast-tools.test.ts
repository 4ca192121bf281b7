/**
 * Tests `mapChildren`, with which the codecs rewrite the Schemas that are nested in a Schema.
 *
 * It relies on `recur`, a method of Effect's ASTs that Effect's types do not declare. If these tests fail
 * after an upgrade of Effect, that method has probably changed.
 */
import { assert, it } from "@effect/vitest"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import type * as AST from "effect/SchemaAST"
import { mapChildren, schemaOf } from "../../../src/internal/machines/state/AstTools.ts"

/** Replaces any child with `Schema.Boolean`. */
const toBoolean = () => Schema.Boolean.ast

/** Schemas that contain strings, each with a value that it accepts only if those have become booleans. */
const parents: Array<[name: string, ast: AST.AST, withBooleans: unknown]> = [
  ["an Array", Schema.Array(Schema.String).ast, [true]],
  ["an Option", Schema.Option(Schema.String).ast, Option.some(true)],
  ["a Record", Schema.Record(Schema.String, Schema.String).ast, { key: true }],
  ["a suspended Schema", Schema.suspend(() => Schema.String).ast, true],
  ["a Union", Schema.NullOr(Schema.String).ast, true]
]

it.each(parents)("mapChildren maps the children of %s", (_, ast, withBooleans) => {
  const mapped = schemaOf(mapChildren(ast, toBoolean))
  assert.isTrue(Schema.is(mapped)(withBooleans))
})

it.each(parents)("mapChildren throws if the AST of %s has no method recur", (_, ast) => {
  const withoutRecur = Object.create(ast, { recur: { value: undefined } }) as AST.AST
  assert.throws(() => mapChildren(withoutRecur, toBoolean), "has no method recur")
})

it("mapChildren leaves an AST without children as it is", () => {
  assert.strictEqual<AST.AST>(mapChildren(Schema.String.ast, toBoolean), Schema.String.ast)
})

/**
 * Keeps the order of a Record's keys in a snapshot. `SchemaBinary` sorts them, so a handler that takes the first entry of
 * `Object.entries` would take another one on a restored node. Here a Record is encoded as a list of entries.
 */
import { memoize } from "effect/Function"
import * as Schema from "effect/Schema"
import * as AST from "effect/SchemaAST"
import * as SchemaTransformation from "effect/SchemaTransformation"
import { mapEncoded, schemaOf, withEncoding } from "./StateShape.ts"

/** A Schema with the same values, whose encoding has the order of every Record in it. */
export const preserved: (ast: AST.AST) => AST.AST = memoize((ast: AST.AST): AST.AST => {
  const rebuilt = mapEncoded(ast, preserved)
  if (ast.encoding !== undefined || !AST.isObjects(rebuilt) || rebuilt.propertySignatures.length > 0)
    return rebuilt
  const [index, ...others] = rebuilt.indexSignatures
  if (index === undefined || others.length > 0) return rebuilt
  const entry = Schema.Tuple([Schema.String, schemaOf(AST.toEncoded(index.type))])
  // The entries are wrapped in a Struct, so that a union can still tell the Record from an Array.
  // The context has the optionality and id of a field.
  const { propertySignatures } = Schema.Struct({ entries: Schema.Array(entry) }).ast
  const stored = new AST.Objects(propertySignatures, [], undefined, undefined, undefined, ast.context)
  return withEncoding(rebuilt, [new AST.Link(stored, asEntries)])
})

const asEntries = SchemaTransformation.transform({
  decode: ({ entries }: { readonly entries: ReadonlyArray<readonly [string, unknown]> }): object =>
    Object.fromEntries(entries),
  encode: (record) => ({ entries: Object.entries(record) })
})

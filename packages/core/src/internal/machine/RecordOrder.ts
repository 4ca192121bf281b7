/**
 * Keeps the order of a Record's keys in a snapshot. `SchemaBinary` sorts them, so a handler that takes the first entry of
 * `Object.entries` would take another one on a restored node. Here a Record is encoded as a list of entries.
 */
import { identity, memoize } from "effect/Function"
import * as Schema from "effect/Schema"
import * as AST from "effect/SchemaAST"
import * as SchemaTransformation from "effect/SchemaTransformation"
import { schemaOf, withEncoding } from "./StateShape.ts"

/** What Effect's ASTs with children have, but do not declare: a copy with other children. */
interface Parent {
  readonly recur?: (child: (ast: AST.AST) => AST.AST, key: (ast: AST.AST) => AST.AST) => AST.AST
}

/** A Schema with the same values, whose encoding has the order of every Record in it. */
export const preserved: (ast: AST.AST) => AST.AST = memoize((ast: AST.AST): AST.AST => {
  if (ast.encoding !== undefined) {
    const { to, transformation } = ast.encoding.at(-1)!
    if (preserved(to) === to) return ast
    return withEncoding(ast, [...ast.encoding.slice(0, -1), new AST.Link(preserved(to), transformation)])
  }
  const rebuilt = (ast as Parent).recur?.(preserved, identity) ?? ast
  if (!AST.isObjects(rebuilt) || rebuilt.propertySignatures.length > 0) return rebuilt
  const [index, ...others] = rebuilt.indexSignatures
  if (index === undefined || others.length > 0) return rebuilt
  const entry = Schema.Tuple([Schema.String, schemaOf(AST.toEncoded(index.type))])
  // In a Struct, so that a union can still tell it from an Array. The context has the optionality and id of a field.
  const { propertySignatures } = Schema.Struct({ entries: Schema.Array(entry) }).ast
  const stored = new AST.Objects(propertySignatures, [], undefined, undefined, undefined, ast.context)
  return withEncoding(rebuilt, [new AST.Link(stored, asEntries)])
})

const asEntries = SchemaTransformation.transform({
  decode: ({ entries }: { readonly entries: ReadonlyArray<readonly [string, unknown]> }): object =>
    Object.fromEntries(entries),
  encode: (record) => ({ entries: Object.entries(record) })
})

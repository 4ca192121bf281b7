/**
 * Reads and rewrites the ASTs of Schemas. The codecs use this to derive, from an application's Schema, one
 * with other limits or another encoding. No function here changes the AST that it is given.
 *
 * Most of these functions rely on fields that Effect does not document, so check them when you upgrade Effect
 * (see docs/decisions/dependencies.md).
 */
import { identity } from "effect/Function"
import * as Predicate from "effect/Predicate"
import * as Schema from "effect/Schema"
import * as AST from "effect/SchemaAST"

export const schemaOf = (ast: AST.AST) => Schema.make<Schema.Codec<unknown>>(ast)

/** The number that `SchemaBinary.fieldId` has given to a field, if any. */
export const fieldIdOf = (ast: AST.AST) =>
  ast.context?.annotations?.["~effect/encoding/SchemaBinary/fieldId"] as number | undefined

/** Effect's stable name for a built-in declaration or check, such as "effect/schema/HashMap". */
export const representationIdOf = (annotations: { readonly representation?: unknown } | undefined): unknown =>
  Predicate.hasProperty(annotations?.representation, "id") ? annotations.representation.id : undefined

/** Whether this is a `Schema.Class`, whose only type parameter is the Struct of its fields. */
export const isClass = ({ annotations }: AST.Declaration): boolean =>
  annotations?.["~constructor"] !== undefined

/** A copy of `ast` with another encoding. Effect has no public function for this. */
export const withEncoding = (ast: AST.AST, encoding: ReadonlyArray<AST.Link> | undefined): AST.AST =>
  Object.assign(Object.create(Reflect.getPrototypeOf(ast)) as object, ast, { encoding })

type MapAst = (ast: AST.AST) => AST.AST

const tagsWithChildren = new Set<AST.AST["_tag"]>(["Arrays", "Declaration", "Objects", "Suspend", "Union"])

/**
 * Maps the children of an AST with `map`, and the keys of a Record with `mapKey`.
 *
 * This relies on the method `recur`, which Effect's types do not declare, so the compiler would not notice
 * its removal. Nested Schemas would then silently lose their limits and formats. To prevent that, it throws
 * if an AST that can have children lacks the method.
 */
export const mapChildren = (ast: AST.AST, map: MapAst, mapKey: MapAst = identity): AST.AST => {
  const parent = ast as { readonly recur?: (child: MapAst, key: MapAst) => AST.AST }
  if (parent.recur !== undefined) return parent.recur(map, mapKey)
  if (!tagsWithChildren.has(ast._tag)) return ast
  throw new Error(`SchemaAST.${ast._tag} has no method recur. Install a supported version of effect`)
}

/** Maps the AST that `ast` is encoded to if it has a transformation, and otherwise its children. */
export const mapEncoded = (ast: AST.AST, map: MapAst, mapKey: MapAst = identity): AST.AST => {
  if (ast.encoding === undefined) return mapChildren(ast, map, mapKey)
  const { to, transformation } = ast.encoding.at(-1)!
  if (map(to) === to) return ast
  return withEncoding(ast, [...ast.encoding.slice(0, -1), new AST.Link(map(to), transformation)])
}

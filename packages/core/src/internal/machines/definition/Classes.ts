/**
 * Lets an application use a `Schema.Class` where a `Schema.Struct` is expected: as a payload, or as a state
 * that gains fields in a later version. The library works with the plain fields, so such a class is encoded
 * like the Struct of its fields, and a payload has that Struct's signature (see `Signature`). Only the
 * application's functions get an instance.
 *
 * In Effect's AST, a class is a `Declaration`. Its first type parameter is the Struct, and the first link of
 * its encoding turns the decoded fields into an instance.
 */
import { identity, memoize } from "effect/Function"
import * as Schema from "effect/Schema"
import * as AST from "effect/SchemaAST"
import { schemaOf, withEncoding } from "../state/AstTools.ts"
import type { AnyStruct } from "./Definition.ts"

export type PlainStruct = Schema.Struct<Record<string, Schema.Codec<unknown>>>

/** Whether a value is a `Schema.Struct` or a `Schema.Class`. */
export const hasFields = (value: unknown): value is AnyStruct => Schema.isSchema(value) && "fields" in value

export const isClass = (value: unknown): value is AnyStruct =>
  hasFields(value) && AST.isDeclaration(value.ast)

/** The Struct of a class, with its checks. Any other Schema is returned as it is. */
export const structOf = (schema: AnyStruct): PlainStruct =>
  (isClass(schema) ? unwrapClass(schema) : schema) as PlainStruct

const unwrapClass = memoize(({ ast, fields }: AnyStruct): object =>
  Object.assign(schemaOf((ast as AST.Declaration).typeParameters[0]!), { fields })
)

/**
 * Returns a function that makes an instance from valid fields, or `identity` if `schema` is not a class. The
 * function makes the instance as decoding would. Calling `new` instead would check the fields again, and add
 * constructor defaults, which may differ between nodes.
 */
export const makeConstructor = (schema: unknown): ((fields: object) => object) =>
  isClass(schema) ? compileConstructor(schema) : identity

const compileConstructor = memoize(({ ast }: AnyStruct): ((fields: object) => object) => {
  // Keep the class's transformation, but put `Unknown` in the place of its Struct, so that the fields are not
  // decoded again.
  const fromFields = new AST.Link(Schema.Unknown.ast, ast.encoding![0].transformation)
  const decode = Schema.decodeSync(schemaOf(withEncoding(ast, [fromFields])))
  return (fields) => decode(fields) as object
})

/**
 * Returns the link that leads from a class to its Struct, and whose transformation makes an instance. For any
 * other AST, it returns `undefined`. This also works for the result of `Schema.toType`, which has lost its
 * `encoding`.
 */
export const findLink = (ast: AST.AST): AST.Link | undefined => {
  if (!AST.isDeclaration(ast)) return undefined
  // Effect marks its classes with this annotation, and has no public function to recognize them.
  const describe = ast.annotations?.["~constructor"] as DescribeConstructor | undefined
  return describe?.(ast.typeParameters).link
}

type DescribeConstructor = (typeParameters: ReadonlyArray<AST.AST>) => { readonly link: AST.Link }

/**
 * Returns a function that names classes "Class 0", "Class 1" and so on, in the order in which it first sees
 * them. In an ordinary signature, two classes with the same fields look alike. Signatures that are made with
 * the same namer tell them apart.
 */
export const makeNamer = (): ((ast: AST.Declaration) => string) => {
  // A class is recognized by its `run` function, which all copies of its AST share.
  const seen: Array<unknown> = []
  return ({ run }) => {
    if (!seen.includes(run)) seen.push(run)
    return `Class ${seen.indexOf(run)}`
  }
}

/**
 * A `Schema.Class` where a `Schema.Struct` is expected: as a payload, or as a state that gains fields. The
 * library works with the plain fields, so a class has the bytes and the signature of its Struct. Only the
 * application's functions get an instance.
 */
import { identity, memoize } from "effect/Function"
import * as Schema from "effect/Schema"
import * as AST from "effect/SchemaAST"
import { schemaOf, withEncoding } from "../state/StateShape.ts"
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
 * Returns a function that makes an instance from valid fields, or `identity` if `schema` is no class. It does
 * what decoding does. `new` would check the fields again and add constructor defaults, which may differ
 * between nodes.
 */
export const makeConstructor = (schema: unknown): ((fields: object) => object) =>
  isClass(schema) ? compileConstructor(schema) : identity

const compileConstructor = memoize(({ ast }: AnyStruct): ((fields: object) => object) => {
  const fromFields = new AST.Link(Schema.Unknown.ast, ast.encoding![0].transformation)
  const decode = Schema.decodeSync(schemaOf(withEncoding(ast, [fromFields])))
  return (fields) => decode(fields) as object
})

/**
 * How the AST of a class makes an instance from its Struct, also on the type side. `undefined` for any other
 * AST.
 */
export const findLink = (ast: AST.AST): AST.Link | undefined => {
  if (!AST.isDeclaration(ast)) return undefined
  // Effect marks its classes with this annotation, and has no public function to recognize them.
  const describe = ast.annotations?.["~constructor"] as DescribeConstructor | undefined
  return describe?.(ast.typeParameters).link
}

type DescribeConstructor = (typeParameters: ReadonlyArray<AST.AST>) => { readonly link: AST.Link }

/**
 * Returns a function that gives each class its own name, for signatures that must tell classes with the same
 * fields apart.
 */
export const makeNamer = (): ((ast: AST.Declaration) => string) => {
  const classes: Array<unknown> = []
  return ({ run }) => {
    if (!classes.includes(run)) classes.push(run)
    return `Class ${classes.indexOf(run)}`
  }
}

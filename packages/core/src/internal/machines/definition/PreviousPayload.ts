/**
 * Converts the payload that a handler passes to `previous`. The types demand the old payload, but they also
 * accept one with more fields, or with instances of other classes. If the old handler stored such a value,
 * the state would differ from what its snapshot restores.
 */
import { identity, memoize } from "effect/Function"
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import * as AST from "effect/SchemaAST"
import * as SchemaTransformation from "effect/SchemaTransformation"
import * as Signature from "../model/Signature.ts"
import { CommandDefect } from "../model/Handler.ts"
import * as SchemaSignature from "../state/SchemaSignature.ts"
import { mapChildren, schemaOf, withEncoding } from "../state/StateShape.ts"
import * as Classes from "./Classes.ts"
import { payloadOf } from "./Codecs.ts"
import { formatIssue } from "./DefinitionCheck.ts"
import type { AnySchemas } from "./Machine.ts"

const dropFields = SchemaTransformation.transform<object, object>({ decode: () => ({}), encode: identity })

/**
 * For the type side of a Schema: an AST whose decoding copies the declared fields at every depth, and makes
 * new instances.
 */
const toCopying: (ast: AST.AST) => AST.AST = memoize((ast: AST.AST): AST.AST => {
  // A Struct without fields accepts any object as it is.
  if (AST.isObjects(ast) && ast.propertySignatures.length + ast.indexSignatures.length === 0)
    return withEncoding(ast, [new AST.Link(ast, dropFields)])
  const link = Classes.findLink(ast)
  return link === undefined
    ? mapChildren(ast, toCopying)
    : withEncoding(ast, [new AST.Link(toCopying(link.to), link.transformation)])
})

/**
 * Returns a function that makes a payload of `earlier` from a value that has its fields, and throws if the
 * Schema refuses that value. If `later` has the same payload, the function is `identity`, so nothing is
 * copied or checked.
 */
export const makeConverter = (
  tag: string,
  earlier: AnySchemas,
  later: AnySchemas
): ((payload: object) => object) => {
  const nameClass = Classes.makeNamer()
  const toType = (schemas: AnySchemas) => Schema.toType(payloadOf(schemas))
  const toSignature = (schemas: AnySchemas) => SchemaSignature.of({ payload: toType(schemas) }, nameClass)
  if (Signature.difference(toSignature(earlier), toSignature(later)) === undefined) return identity
  const copy = Schema.decodeUnknownResult(schemaOf(toCopying(toType(earlier).ast)))
  return (payload) => {
    const result = copy(payload)
    if (Result.isSuccess(result)) return result.success as object
    throw new CommandDefect(
      `the previous handler of ${tag} was called with a payload that its Schema rejects: ` +
        `${formatIssue(result.failure.issue)}. Pass it a payload of the previous version`
    )
  }
}

/**
 * Converts the payload that a command's handler passes to `previous`, the handler that it replaces (see
 * `Inheritance`).
 *
 * The types demand a payload of the previous version, but they also accept one with more fields, or with
 * instances of other classes. Suppose that the old handler stored such a value in the state. A snapshot would
 * drop the extra fields, so a node that restored it would have a different state than a node that had applied
 * the command.
 */
import { identity, memoize } from "effect/Function"
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import * as AST from "effect/SchemaAST"
import * as SchemaTransformation from "effect/SchemaTransformation"
import * as Signature from "../model/Signature.ts"
import { CommandDefect } from "../model/Handler.ts"
import * as SchemaSignature from "../state/SchemaSignature.ts"
import { mapChildren, schemaOf, withEncoding } from "../state/AstTools.ts"
import * as Classes from "./Classes.ts"
import { payloadOf } from "./Codecs.ts"
import { formatIssue } from "./DefinitionCheck.ts"
import type { AnySchemas } from "./Machine.ts"

/**
 * Returns a function that makes a payload of `earlier` from a value that has its fields. That function throws
 * a `CommandDefect` if the Schema refuses the value. If the payload of `later` is the same, down to its
 * classes, the function is `identity`, so nothing is copied or checked.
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

const dropFields = SchemaTransformation.transform<object, object>({ decode: () => ({}), encode: identity })

/**
 * Takes the AST of a `Schema.toType`, and returns one whose decoding makes a copy. The copy has only the
 * declared fields at every depth, and new instances of the declared classes. Parsing already does that for a
 * Struct with fields, so only two cases need a change.
 */
const toCopying: (ast: AST.AST) => AST.AST = memoize((ast: AST.AST): AST.AST => {
  // A Struct without fields would pass on any object as it is.
  if (AST.isObjects(ast) && ast.propertySignatures.length + ast.indexSignatures.length === 0)
    return withEncoding(ast, [new AST.Link(ast, dropFields)])
  const classLink = Classes.findLink(ast)
  if (classLink === undefined) return mapChildren(ast, toCopying)
  // A class would only test for an instance. Make it copy the fields and construct a new one.
  return withEncoding(ast, [new AST.Link(toCopying(classLink.to), classLink.transformation)])
})

/**
 * Decides whether one member of a union of errors can take the errors of another. A union encodes and decodes a value with the first
 * member that matches, so such a member changes the bytes or the meaning of those errors. In case of doubt, two members overlap.
 */
import * as AST from "effect/SchemaAST"
import * as Classes from "./Classes.ts"

/** Whether `other` may match an error of `member`, before or after it is encoded. */
export const mayTake = (other: AST.AST, member: AST.AST): boolean =>
  [AST.toType, AST.toEncoded].some((side) => mayMatch(unwrap(side(other)), unwrap(side(member))))

const unwrap = (ast: AST.AST): AST.AST =>
  AST.isSuspend(ast) ? unwrap(ast.thunk()) : (Classes.findLink(ast)?.to ?? ast)

const mayMatch = (other: AST.AST, member: AST.AST): boolean => {
  const types = [typeOf(other), typeOf(member)]
  if (types.includes(undefined)) return true
  if (types[0] !== types[1]) return false
  if (AST.isLiteral(other) && AST.isLiteral(member)) return other.literal === member.literal
  if (!AST.isObjects(other) || !AST.isObjects(member)) return true
  return other.propertySignatures.every(({ name, type: tag }) => {
    if (!AST.isLiteral(tag) || AST.isOptional(tag)) return true
    const field = member.propertySignatures.find((each) => each.name === name)
    return field === undefined ? member.indexSignatures.length > 0 : mayMatch(tag, field.type)
  })
}

/** The JavaScript type of all values of an AST; `undefined` if they may have several. */
const typeOf = (ast: AST.AST): string | undefined => {
  switch (ast._tag) {
    case "Literal":
      return typeof ast.literal
    case "TemplateLiteral":
      return "string"
    case "String":
    case "Number":
    case "BigInt":
    case "Boolean":
    case "Null":
    case "Arrays":
      return ast._tag.toLowerCase()
    case "Objects":
      // A Struct without fields accepts all but null and undefined.
      return ast.propertySignatures.length + ast.indexSignatures.length > 0 ? "object" : undefined
    default:
      return undefined
  }
}

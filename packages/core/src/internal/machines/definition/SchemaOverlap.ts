/**
 * Decides whether two members of a union _overlap_, which means that one value may match both. A union
 * handles a value with the first member that matches it, so `Variants` needs this to tell whether a new error
 * of a method could take over the values of an existing one.
 *
 * For example, two Structs with different literals as their `_tag` do not overlap. A Struct without a tag may
 * overlap with both.
 */
import * as AST from "effect/SchemaAST"
import * as Classes from "./Classes.ts"

/**
 * Whether the Schema `other` may match a value of `member`, either before or after that value is encoded. In
 * case of doubt, the answer is yes.
 */
export const mayOverlap = (other: AST.AST, member: AST.AST): boolean =>
  [AST.toType, AST.toEncoded].some((side) => mayMatch(unwrap(side(other)), unwrap(side(member))))

/** Looks through a `suspend`, and takes the Struct of a class. */
const unwrap = (ast: AST.AST): AST.AST =>
  AST.isSuspend(ast) ? unwrap(ast.thunk()) : (Classes.findLink(ast)?.to ?? ast)

/**
 * Two Schemas are known not to match only if they differ in their JavaScript type, in a literal, or in a tag.
 */
const mayMatch = (other: AST.AST, member: AST.AST): boolean => {
  const otherType = typeOf(other)
  const memberType = typeOf(member)
  if (otherType === undefined || memberType === undefined) return true
  if (otherType !== memberType) return false
  if (AST.isLiteral(other) && AST.isLiteral(member)) return other.literal === member.literal
  if (!AST.isObjects(other) || !AST.isObjects(member)) return true
  // A tag is a required field with a literal. A value of `member` must be able to have each tag of `other`.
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

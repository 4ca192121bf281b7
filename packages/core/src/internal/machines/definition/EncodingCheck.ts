/**
 * Finds the Schemas of a state machine that pass the type checker, but that the binary format cannot encode,
 * such as a union of two Structs without tags. Codecs are compiled at first use, so without this check a node
 * would start, and then fail every call of that method, or every snapshot.
 *
 * This runs when a node starts, and not with `DefinitionCheck` when the machine is defined, because it
 * evaluates `Schema.suspend`, whose target may not be defined yet.
 */
import * as AST from "effect/SchemaAST"
import * as SchemaBinary from "effect/encoding/SchemaBinary"
import { messageOf } from "../../util/ErrorText.ts"
import { schemaOf } from "../state/AstTools.ts"
import * as Codecs from "./Codecs.ts"
import { type AnyDefinition, type AnySchemas, isSchema } from "./Machine.ts"
import { contains } from "./PayloadLimits.ts"

/** Throws an error that names the first such Schema, and the fix. */
export const checkEncodable = ({ commands, jobs, queries, state, streams }: AnyDefinition): void => {
  if (isSchema(state)) checkSchemaIsEncodable("the state", state)
  for (const [tag, method] of Object.entries<AnySchemas>({ ...commands, ...jobs, ...queries, ...streams })) {
    const { codecs, error, success } = method
    if (codecs?.payload === undefined)
      checkSchemaIsEncodable(`the payload of "${tag}"`, Codecs.payloadOf(method))
    if (codecs?.success === undefined) checkSchemaIsEncodable(`the success of "${tag}"`, success)
    checkSchemaIsEncodable(`the error of "${tag}"`, error)
  }
}

const checkSchemaIsEncodable = (what: string, schema: { readonly ast: AST.AST } | undefined): void => {
  // Compiling every Schema would slow down the start, so only the doubtful ones are tried.
  if (schema === undefined || !contains(schema.ast, mayBeUnencodable)) return
  try {
    SchemaBinary.encoder(schemaOf(schema.ast))
  } catch (cause) {
    throw new Error(
      `${what} cannot be encoded (${messageOf(cause)}). Give each Struct in a union a tag, name fields with strings, ` +
        "and use Schema.Class or a transformation instead of Schema.instanceOf or Schema.declare",
      { cause }
    )
  }
}

/** Whether this part of a Schema is of a kind that the binary format sometimes cannot encode. */
const mayBeUnencodable = (ast: AST.AST): boolean => {
  if (AST.isUnion(ast)) {
    // The format may be unable to tell the members apart.
    const members = ast.types.filter((member) => !AST.isNull(member) && !AST.isUndefined(member))
    return members.length > 1 && !members.every(AST.isLiteral) && !members.every(isTagged)
  }
  if (AST.isObjects(ast)) return ast.propertySignatures.some(({ name }) => typeof name === "symbol")
  // A declared type may have no encoded form, unless it has a transformation or is one of Effect's own, which
  // have a `representation`.
  if (AST.isDeclaration(ast))
    return ast.encoding === undefined && ast.annotations?.["representation"] === undefined
  // `contains` does not look inside a `suspend`, so it could hide any of the above.
  return AST.isSuspend(ast)
}

const isTagged = (member: AST.AST): boolean => {
  const ast = member.encoding?.at(-1)?.to ?? member
  return AST.isObjects(ast) && ast.propertySignatures.some(({ name }) => name === "_tag")
}

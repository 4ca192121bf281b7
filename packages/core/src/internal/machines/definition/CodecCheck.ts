/**
 * Finds the Schemas that the compiler accepts but the binary format cannot encode, such as a union of two Structs without tags. Codecs
 * are compiled at first use, so otherwise a node would start, and then fail every call of that method, or every snapshot.
 */
import * as AST from "effect/SchemaAST"
import * as SchemaBinary from "effect/encoding/SchemaBinary"
import { messageOf } from "../../../RaftError.ts"
import { schemaOf } from "../state/StateShape.ts"
import { payloadOf } from "./Codecs.ts"
import { type AnyDefinition, type AnySchemas, isSchema } from "./Machine.ts"
import { contains } from "./PayloadLimits.ts"

const isTagged = (member: AST.AST): boolean => {
  const ast = member.encoding?.at(-1)?.to ?? member
  return AST.isObjects(ast) && ast.propertySignatures.some(({ name }) => name === "_tag")
}

/** Only a Schema with such a part is compiled, which keeps the start fast. */
const isDoubtful = (ast: AST.AST): boolean => {
  if (AST.isUnion(ast)) {
    const members = ast.types.filter((member) => !AST.isNull(member) && !AST.isUndefined(member))
    return members.length > 1 && !members.every(AST.isLiteral) && !members.every(isTagged)
  }
  if (AST.isObjects(ast)) return ast.propertySignatures.some(({ name }) => typeof name === "symbol")
  if (AST.isDeclaration(ast))
    return ast.encoding === undefined && ast.annotations?.["representation"] === undefined
  return AST.isSuspend(ast)
}

const checkSchema = (what: string, schema: { readonly ast: AST.AST } | undefined): void => {
  if (schema === undefined || !contains(schema.ast, isDoubtful)) return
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

/** Throws an error that names the first such Schema. It evaluates `Schema.suspend`, so it runs when a node starts. */
export const checkEncodable = ({ commands, jobs, queries, state, streams }: AnyDefinition): void => {
  if (isSchema(state)) checkSchema("the state", state)
  for (const [tag, method] of Object.entries<AnySchemas>({ ...commands, ...jobs, ...queries, ...streams })) {
    const { codecs, error, success } = method
    if (codecs?.payload === undefined) checkSchema(`the payload of "${tag}"`, payloadOf(method))
    if (codecs?.success === undefined) checkSchema(`the success of "${tag}"`, success)
    checkSchema(`the error of "${tag}"`, error)
  }
}

/**
 * The signature of a Schema: whatever determines the bytes of a value, or which values are valid. Annotations and the order
 * of fields are not part of it. Transformations and filters are functions, so only their presence is.
 */
import * as Predicate from "effect/Predicate"
import type * as SchemaAST from "effect/SchemaAST"
import type { Signature } from "../model/Signature.ts"

/** The signature of the Schemas that are given by their paths. */
export const of = (
  schemas: Readonly<Record<string, { readonly ast: SchemaAST.AST } | undefined>>
): Signature => {
  const signature: Record<string, string> = {}
  const visit = (ast: SchemaAST.AST, path: string, ancestors: ReadonlyArray<SchemaAST.AST>): void => {
    const words = [signature[path], ast.context?.isOptional === true && "optional"]
    const depth = ancestors.indexOf(ast)
    const encoded = ast._tag === "Suspend" ? ast.thunk() : ast.encoding?.at(-1)?.to
    if (depth !== -1) words.push(`recursion to level ${depth}`)
    else
      words.push(
        ast._tag !== "Suspend" && nameOf(ast),
        ...checksOf(ast.checks).toSorted(),
        ast.encoding && "encoded as"
      )
    signature[path] = words.filter(Boolean).join(" ")
    if (depth !== -1) return
    const parts = encoded === undefined ? partsOf(ast) : [["", encoded] as const]
    for (const [step, part] of parts) visit(part, path + step, [...ancestors, ast])
  }
  for (const [path, schema] of Object.entries(schemas)) if (schema !== undefined) visit(schema.ast, path, [])
  return signature
}

const nameOf = (ast: SchemaAST.AST): string => {
  switch (ast._tag) {
    case "Declaration":
      return representationOf(ast.annotations) ?? "Class"
    case "Literal":
      return typeof ast.literal === "string" ? JSON.stringify(ast.literal) : String(ast.literal)
    case "Enum":
      return `Enum(${ast.enums
        .map(([, value]) => `${value}`)
        .toSorted()
        .join(", ")})`
    case "Objects":
      return "Struct"
    case "Arrays":
      return "Array"
    default:
      return ast._tag
  }
}

const partsOf = (ast: SchemaAST.AST): ReadonlyArray<readonly [step: string, SchemaAST.AST]> => {
  const numbered = (prefix: string, parts: ReadonlyArray<SchemaAST.AST>) =>
    parts.map((part, at) => [`[${prefix}${parts.length === 1 ? "" : at}]`, part] as const)
  switch (ast._tag) {
    case "Declaration":
      return /HashMap|ReadonlyMap/.test(nameOf(ast))
        ? ast.typeParameters.map((part, at) => [at === 0 ? "[key]" : "[value]", part])
        : numbered("value", ast.typeParameters)
    case "Objects":
      return [
        ...ast.propertySignatures.map(({ name, type }) => [`.${String(name)}`, type] as const),
        ...numbered(
          "key",
          ast.indexSignatures.map(({ parameter }) => parameter)
        ),
        ...numbered(
          "value",
          ast.indexSignatures.map(({ type }) => type)
        )
      ]
    case "Arrays":
      return [...ast.elements.map((part, at) => [`[${at}]`, part] as const), ...numbered("", ast.rest)]
    case "TemplateLiteral":
      return numbered("part", ast.parts)
    case "Union": {
      // Members that can be told apart may be in any order. Of others, the first one that matches is used.
      const keys = ast.types.map(keyOf)
      return ast.types.map((member, at) => {
        const earlier = keys.slice(0, at).filter((key) => key === keys[at]).length
        return [`(${keys[at]}${earlier === 0 ? "" : ` ${earlier + 1}`})`, member]
      })
    }
    default:
      return []
  }
}

/** The name of a union's member: its tag, or else its type. */
const keyOf = (member: SchemaAST.AST): string => {
  const ast = member.encoding?.at(-1)?.to ?? member
  const tag =
    ast._tag === "Objects" ? ast.propertySignatures.find(({ name }) => name === "_tag")?.type : undefined
  return tag?._tag === "Literal" ? String(tag.literal) : nameOf(ast)
}

const checksOf = (checks: ReadonlyArray<SchemaAST.Check<unknown>> = []): ReadonlyArray<string> =>
  checks.flatMap((check) =>
    check._tag === "FilterGroup" ? checksOf(check.checks) : [representationOf(check.annotations) ?? "filter"]
  )

/** Effect's stable name of a built-in declaration or check, with its arguments: `isMaxLength{"maxLength":3}`. */
const representationOf = (
  annotations: { readonly representation?: unknown } | undefined
): string | undefined => {
  const found = annotations?.representation
  if (!Predicate.hasProperty(found, "id")) return undefined
  const payload = Predicate.hasProperty(found, "payload") ? found.payload : null
  const name = String(found.id).replace("effect/schema/", "")
  return payload === null
    ? name
    : name + JSON.stringify(payload, (_, value: unknown) => (typeof value === "bigint" ? `${value}` : value))
}

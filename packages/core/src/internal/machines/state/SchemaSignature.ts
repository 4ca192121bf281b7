/**
 * The signature of a Schema: whatever determines the bytes of a value, or which values are valid. Annotations
 * and the order of fields are not part of it. Transformations and filters are functions, so only their
 * presence is.
 */
import * as Predicate from "effect/Predicate"
import type * as SchemaAST from "effect/SchemaAST"
import { formatWords } from "../model/FormatWords.ts"
import type { Signature } from "../model/Signature.ts"
import { fieldIdOf } from "./StateShape.ts"

/**
 * The signature of the Schemas that are given by their paths. All classes are alike in it, unless `nameClass`
 * tells them apart.
 */
export const of = (
  schemas: Readonly<Record<string, { readonly ast: SchemaAST.AST } | undefined>>,
  nameClass?: (ast: SchemaAST.Declaration) => string
): Signature => {
  const signature: Record<string, string> = {}
  /**
   * The path of each suspended Schema. It is described only once, because recursive ones have very many
   * paths.
   */
  const described = new Map<SchemaAST.AST, string>()
  const add = (path: string, ...words: ReadonlyArray<string | false | undefined>) =>
    void (signature[path] = [signature[path], ...words].filter(Boolean).join(" "))
  const visit = (ast: SchemaAST.AST, path: string): void => {
    const fieldId = fieldIdOf(ast)
    add(
      path,
      ast.context?.isOptional === true && formatWords.optional,
      fieldId !== undefined && `${formatWords.fieldId}(${fieldId})`,
      ast._tag !== "Suspend" && nameOf(ast, nameClass),
      ...checksOf(ast.checks).toSorted(),
      ast.encoding && formatWords.encodedAs
    )
    const encoded = ast.encoding?.at(-1)?.to
    if (encoded !== undefined) visit(encoded, path)
    else if (ast._tag === "Suspend") {
      const target = ast.thunk()
      if (described.has(target)) return add(path, `${formatWords.sameAs} ${described.get(target)}`)
      described.set(target, path)
      visit(target, path)
    }
    // An encoding without parts, such as a JSON string, does not show what it contains.
    if (encoded !== undefined && partsOf(encoded).length > 0) return
    for (const [step, part] of partsOf(ast).toSorted(([a], [b]) => (a < b ? -1 : 1))) visit(part, path + step)
  }
  for (const [path, schema] of Object.entries(schemas)) {
    described.clear()
    if (schema !== undefined) visit(schema.ast, path)
  }
  return signature
}

const literalOf = (value: unknown): string =>
  typeof value === "string"
    ? JSON.stringify(value)
    : `${String(value)}${typeof value === "bigint" ? "n" : ""}`

const nameOf = (ast: SchemaAST.AST, nameClass?: (ast: SchemaAST.Declaration) => string): string => {
  switch (ast._tag) {
    case "Declaration":
      return representationOf(ast.annotations) ?? nameClass?.(ast) ?? formatWords.class
    case "Literal":
      return literalOf(ast.literal)
    case "Enum":
      return `${formatWords.enum}(${ast.enums
        .map(([, value]) => literalOf(value))
        .toSorted()
        .join(", ")})`
    case "Objects":
      return formatWords.struct
    case "Arrays":
      return formatWords.array
    case "Union":
      return ast.options?.mode === "oneOf" ? formatWords.oneOf : formatWords.union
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

/** The name of a union's member: its tags, or else its type. */
const keyOf = (member: SchemaAST.AST): string => {
  const ast = member.encoding?.at(-1)?.to ?? member
  const tags = (ast._tag === "Objects" ? ast.propertySignatures : []).flatMap(({ type }) =>
    type._tag === "Literal" && type.context?.isOptional !== true ? [String(type.literal)] : []
  )
  return tags.length > 0 ? tags.toSorted().join(" ") : nameOf(ast)
}

const checksOf = (checks: ReadonlyArray<SchemaAST.Check<unknown>> = []): ReadonlyArray<string> =>
  checks.flatMap((check) =>
    check._tag === "FilterGroup"
      ? checksOf(check.checks)
      : [representationOf(check.annotations) ?? formatWords.filter]
  )

/**
 * Effect's stable name of a built-in declaration or check, with its arguments: `isMaxLength{"maxLength":3}`.
 */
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

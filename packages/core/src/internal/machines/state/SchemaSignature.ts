/**
 * Derives the signature of a Schema: a description as plain data, with which a node can tell whether a Schema
 * differs from the one that its stored data or its peers have. A signature maps the path of each part of the
 * Schema to a few words about that part:
 *
 * ```text
 * state              Struct
 * state.name         Option
 * state.name[value]  String isMinLength{"minLength":1}
 * ```
 *
 * It covers whatever determines the bytes of a value, or which values are valid. Annotations and the order of
 * fields are left out. Transformations and custom filters are functions, so it records only their presence.
 *
 * Signatures are stored. If this file produced other paths or words for the same Schema, nodes would refuse
 * their own data.
 */
import * as Predicate from "effect/Predicate"
import type * as SchemaAST from "effect/SchemaAST"
import { formatWords } from "../model/FormatWords.ts"
import type { Signature } from "../model/Signature.ts"
import { fieldIdOf } from "./AstTools.ts"

type NameClass = (ast: SchemaAST.Declaration) => string

/**
 * Returns one signature for several Schemas, whose keys in `schemas` become the roots of the paths. All
 * classes get the same word in it, unless `nameClass` tells them apart.
 */
export const of = (
  schemas: Readonly<Record<string, { readonly ast: SchemaAST.AST } | undefined>>,
  nameClass?: NameClass
): Signature => {
  const signature: Record<string, string> = {}
  /**
   * Where each suspended Schema within the current root was first described. Later occurrences only refer to
   * that path, because a recursive Schema can be reached by very many paths.
   */
  const pathsOfSuspended = new Map<SchemaAST.AST, string>()

  const addWords = (path: string, words: ReadonlyArray<string>): void => {
    signature[path] = [signature[path], ...words].filter(Boolean).join(" ")
  }

  const visitSuspended = (target: SchemaAST.AST, path: string): void => {
    const firstPath = pathsOfSuspended.get(target)
    if (firstPath !== undefined) return addWords(path, [`${formatWords.sameAs} ${firstPath}`])
    pathsOfSuspended.set(target, path)
    visit(target, path)
  }

  /** Describes `ast` at `path`, followed by what it is encoded as, and then its parts at longer paths. */
  const visit = (ast: SchemaAST.AST, path: string): void => {
    addWords(path, wordsOf(ast, nameClass))
    const encoded = ast.encoding?.at(-1)?.to
    if (encoded !== undefined) visit(encoded, path)
    else if (ast._tag === "Suspend") return visitSuspended(ast.thunk(), path)
    // If the encoded form has parts, they were described above. If it has none, as with a JSON string, it
    // does not show what it contains, so the parts of the decoded type are described instead.
    if (encoded !== undefined && partsOf(encoded).length > 0) return
    const sortedParts = partsOf(ast).toSorted(([a], [b]) => (a < b ? -1 : 1))
    for (const [suffix, part] of sortedParts) visit(part, path + suffix)
  }

  for (const [path, schema] of Object.entries(schemas)) {
    pathsOfSuspended.clear()
    if (schema !== undefined) visit(schema.ast, path)
  }
  return signature
}

/** The words that describe `ast` itself, without its parts and without what it is encoded as. */
const wordsOf = (ast: SchemaAST.AST, nameClass?: NameClass): ReadonlyArray<string> => {
  const words: Array<string> = []
  if (ast.context?.isOptional === true) words.push(formatWords.optional)
  const fieldId = fieldIdOf(ast)
  if (fieldId !== undefined) words.push(`${formatWords.fieldId}(${fieldId})`)
  if (ast._tag !== "Suspend") words.push(nameOf(ast, nameClass))
  words.push(...checkNamesOf(ast.checks).toSorted())
  if (ast.encoding !== undefined) words.push(formatWords.encodedAs)
  return words
}

const formatLiteral = (value: unknown): string =>
  typeof value === "string"
    ? JSON.stringify(value)
    : `${String(value)}${typeof value === "bigint" ? "n" : ""}`

/** The word for the type of `ast` itself, without its parts and its checks. */
const nameOf = (ast: SchemaAST.AST, nameClass?: NameClass): string => {
  switch (ast._tag) {
    case "Declaration":
      return representationOf(ast.annotations) ?? nameClass?.(ast) ?? formatWords.class
    case "Literal":
      return formatLiteral(ast.literal)
    case "Enum": {
      const values = ast.enums.map(([, value]) => formatLiteral(value))
      return `${formatWords.enum}(${values.toSorted().join(", ")})`
    }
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

/** A direct child of a Schema, and what it appends to its parent's path. */
type Part = readonly [suffix: string, ast: SchemaAST.AST]

/** Gives a single part the suffix `[prefix]`, and several parts `[prefix0]`, `[prefix1]` and so on. */
const numbered = (prefix: string, parts: ReadonlyArray<SchemaAST.AST>): ReadonlyArray<Part> =>
  parts.map((part, at) => [`[${prefix}${parts.length === 1 ? "" : at}]`, part])

const partsOf = (ast: SchemaAST.AST): ReadonlyArray<Part> => {
  switch (ast._tag) {
    case "Declaration": {
      const isMap = /HashMap|ReadonlyMap/.test(nameOf(ast))
      if (!isMap) return numbered("value", ast.typeParameters)
      return ast.typeParameters.map((part, at) => [at === 0 ? "[key]" : "[value]", part])
    }
    case "Objects": {
      const fields = ast.propertySignatures.map(({ name, type }): Part => [`.${String(name)}`, type])
      const keys = ast.indexSignatures.map(({ parameter }) => parameter)
      const values = ast.indexSignatures.map(({ type }) => type)
      return [...fields, ...numbered("key", keys), ...numbered("value", values)]
    }
    case "Arrays":
      return [...ast.elements.map((part, at) => [`[${at}]`, part] as const), ...numbered("", ast.rest)]
    case "TemplateLiteral":
      return numbered("part", ast.parts)
    case "Union": {
      // A member's path has its name and not its index, so members with different names may be reordered.
      // Among those with the same name the order matters, because the first one that matches is used. They
      // are numbered: `(Struct)`, `(Struct 2)`.
      const names = ast.types.map(memberNameOf)
      return ast.types.map((member, at) => {
        const name = names[at]
        const earlierCount = names.slice(0, at).filter((other) => other === name).length
        return [earlierCount === 0 ? `(${name})` : `(${name} ${earlierCount + 1})`, member]
      })
    }
    default:
      return []
  }
}

/**
 * The name of a union's member. It consists of the member's _tags_, the values of its required literal
 * fields, such as `_tag`. A member without tags is named after its type.
 */
const memberNameOf = (member: SchemaAST.AST): string => {
  const ast = member.encoding?.at(-1)?.to ?? member
  const fields = ast._tag === "Objects" ? ast.propertySignatures : []
  const tags = fields.flatMap(({ type }) =>
    type._tag === "Literal" && type.context?.isOptional !== true ? [String(type.literal)] : []
  )
  return tags.length > 0 ? tags.toSorted().join(" ") : nameOf(ast)
}

/** One word for each check. Checks that have no stable name all get the same word. */
const checkNamesOf = (checks: ReadonlyArray<SchemaAST.Check<unknown>> = []): ReadonlyArray<string> =>
  checks.flatMap((check) =>
    check._tag === "FilterGroup"
      ? checkNamesOf(check.checks)
      : [representationOf(check.annotations) ?? formatWords.filter]
  )

/**
 * Effect's stable name for a built-in declaration or check, with its arguments, such as
 * `isMaxLength{"maxLength":3}`. Returns `undefined` if it has none.
 */
const representationOf = (
  annotations: { readonly representation?: unknown } | undefined
): string | undefined => {
  const representation = annotations?.representation
  if (!Predicate.hasProperty(representation, "id")) return undefined
  const payload = Predicate.hasProperty(representation, "payload") ? representation.payload : null
  const name = String(representation.id).replace("effect/schema/", "")
  if (payload === null) return name
  // `JSON.stringify` would throw on a bigint.
  return (
    name + JSON.stringify(payload, (_, value: unknown) => (typeof value === "bigint" ? `${value}` : value))
  )
}

/**
 * Turns the issue that a Schema has found in options into a message: the path, what was expected, and the
 * nearest valid name.
 */
import * as Formatter from "effect/Formatter"
import * as Predicate from "effect/Predicate"
import * as SchemaAST from "effect/SchemaAST"
import * as SchemaIssue from "effect/SchemaIssue"
import { InvalidOptions } from "../../RaftConfig.ts"

const formatIssue = SchemaIssue.makeFormatterStandardSchemaV1()

export const toInvalidOptions = (issue: SchemaIssue.Issue, given: unknown, name?: string): InvalidOptions => {
  const first = formatIssue(issue).issues[0]!
  const keys = (first.path ?? []).map(String)
  const path = name === undefined ? keys : [name, ...keys]
  const invalid = (detail: string) => new InvalidOptions({ option: path.join(".") || "options", detail })

  const { fields, leaf } = findLeaf(issue, [])
  const names = fields.map((field) => String(field.name))
  if (leaf._tag === "UnexpectedKey" && names.length > 0)
    return invalid(`unknown option; ${suggest(keys.at(-1)!, names)}`)
  const field = fields.find((each) => each.name === keys.at(-1))
  if (leaf._tag === "MissingKey" && field !== undefined) {
    const type = SchemaAST.isUnknown(field.type) ? SchemaAST.toEncoded(field.type) : field.type
    return invalid(`missing; ${describeType(type)}`)
  }
  // A check of several options together brings its own sentence.
  if (leaf._tag === "InvalidValue" && leaf.annotations?.message !== undefined) return invalid(first.message)
  const value = keys.reduce(
    (inner, key) => (Predicate.hasProperty(inner, key) ? inner[key] : undefined),
    given
  )
  return invalid(
    `invalid value${show(value, path)}: ${leaf._tag === "AnyOf" ? describeType(leaf.ast) : toPhrase(first.message)}`
  )
}

type Fields = SchemaAST.Objects["propertySignatures"]

/** The first issue that has no further cause, and the fields of the object in which it was found. */
const findLeaf = (issue: SchemaIssue.Issue, fields: Fields): { leaf: SchemaIssue.Issue; fields: Fields } => {
  if (issue._tag === "Composite")
    return findLeaf(issue.issues[0], SchemaAST.isObjects(issue.ast) ? issue.ast.propertySignatures : [])
  // A value that has the type of no member of a union is told about all of them.
  if (issue._tag === "AnyOf" && issue.issues.every(({ _tag }) => _tag === "InvalidType"))
    return { leaf: issue, fields }
  const cause = "issue" in issue ? issue.issue : issue._tag === "AnyOf" ? issue.issues[0] : undefined
  return cause === undefined ? { leaf: issue, fields } : findLeaf(cause, fields)
}

const describeType = (type: SchemaAST.AST): string =>
  toPhrase(SchemaIssue.defaultLeafHook(new SchemaIssue.InvalidType(type)))

const toPhrase = (message: string): string =>
  message
    .replace(/^Expected/, "expected")
    .replace(" | undefined", "")
    .replaceAll(" | ", " or ")

const secretNames =
  /^(user|password|authorization|metadata|tls|archive|idempotencyKey|value|command|snapshot)$/

/**
 * Messages end up in logs. So they show no object, no value of an option that may hold a secret, and no
 * credentials in a URL.
 */
const show = (value: unknown, path: ReadonlyArray<string>): string => {
  const mayBeSecret = (path.at(-1) ?? "options") === "options" || path.some((name) => secretNames.test(name))
  if (Predicate.isObjectKeyword(value) || (mayBeSecret && Predicate.isNotNullish(value))) return ""
  return ` ${Formatter.format(Predicate.isString(value) ? hideCredentials(value).slice(0, 200) : value)}`
}

export const hideCredentials = (url: string): string =>
  url.replace(/^(\w+:\/\/)?.*@/s, "$1…@").replace(/\?.+/s, "?…")

/** What to write instead of the unknown name: the nearest valid one, if any is near, and all of them. */
export const suggest = (unknown: string, names: ReadonlyArray<string>): string => {
  const typed = unknown.slice(0, 100).toLowerCase()
  const [nearest] = names
    .map((name) => ({ name, lower: name.toLowerCase(), edits: countEdits(typed, name.toLowerCase()) }))
    .filter(
      ({ edits, lower }) =>
        edits <= Math.ceil(lower.length / 3) || lower.startsWith(typed) || typed.startsWith(lower)
    )
    .toSorted((a, b) => a.edits - b.edits)
  const all = names.join(", ")
  return nearest === undefined
    ? `expected one of: ${all}`
    : `did you mean ${nearest.name}? Expected one of: ${all}`
}

/** The Levenshtein distance. Effect has one for its CLI, but does not export it. */
const countEdits = (from: string, to: string): number => {
  let row = Array.from({ length: to.length + 1 }, (_, at) => at)
  for (let i = 0; i < from.length; i++) {
    const next = [i + 1]
    for (let j = 0; j < to.length; j++)
      next.push(Math.min(next[j]! + 1, row[j + 1]! + 1, row[j]! + (from[i] === to[j] ? 0 : 1)))
    row = next
  }
  return row[to.length]!
}

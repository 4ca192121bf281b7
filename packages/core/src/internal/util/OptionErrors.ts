/**
 * Turns the issue that a Schema has found in an options object into an `InvalidOptions` error, for
 * `OptionSchema.decode`. The error names the path of the option, and says what was expected. For an unknown
 * option, it suggests the nearest valid name.
 *
 * These errors end up in logs, so they must not reveal secrets (see `showValue`).
 */
import * as Formatter from "effect/Formatter"
import * as Predicate from "effect/Predicate"
import * as SchemaAST from "effect/SchemaAST"
import * as SchemaIssue from "effect/SchemaIssue"
import { InvalidOptions } from "../../RaftConfig.ts"

const formatIssue = SchemaIssue.makeFormatterStandardSchemaV1()

/**
 * Describes the first problem in `issue`. `given` is the value that failed to decode. If it is part of larger
 * options, `name` is its name there, and begins the path.
 */
export const toInvalidOptions = (issue: SchemaIssue.Issue, given: unknown, name?: string): InvalidOptions => {
  const formatted = formatIssue(issue).issues[0]!
  /** The keys that lead from `given` to the invalid option. */
  const keys = (formatted.path ?? []).map(String)
  const path = name === undefined ? keys : [name, ...keys]
  const invalid = (detail: string) => new InvalidOptions({ option: path.join(".") || "options", detail })

  const { fields, leaf } = findLeaf(issue, [])
  const validNames = fields.map((field) => String(field.name))
  if (leaf._tag === "UnexpectedKey" && validNames.length > 0)
    return invalid(`unknown option; ${suggest(keys.at(-1)!, validNames)}`)

  const field = fields.find((each) => each.name === keys.at(-1))
  if (leaf._tag === "MissingKey" && field !== undefined) {
    // A nested `OptionSchema.struct` decodes to `unknown`, so only its encoded side says what is expected.
    const type = SchemaAST.isUnknown(field.type) ? SchemaAST.toEncoded(field.type) : field.type
    return invalid(`missing; ${describeType(type)}`)
  }

  // A check with a message of its own, such as one that compares several options, needs no further words.
  if (leaf._tag === "InvalidValue" && leaf.annotations?.message !== undefined)
    return invalid(formatted.message)

  const shownValue = showValue(valueAt(given, keys), path)
  const expected = leaf._tag === "AnyOf" ? describeType(leaf.ast) : toPhrase(formatted.message)
  return invalid(`invalid value${shownValue}: ${expected}`)
}

const valueAt = (root: unknown, keys: ReadonlyArray<string>): unknown =>
  keys.reduce((parent, key) => (Predicate.hasProperty(parent, key) ? parent[key] : undefined), root)

type Fields = SchemaAST.Objects["propertySignatures"]

/**
 * Issues form a tree that mirrors the Schema. This follows the first branch down to its leaf, and returns
 * that together with the fields of the object in which it was found. `fields` are those of the object around
 * `issue`.
 */
const findLeaf = (issue: SchemaIssue.Issue, fields: Fields): { leaf: SchemaIssue.Issue; fields: Fields } => {
  if (issue._tag === "Composite")
    return findLeaf(issue.issues[0], SchemaAST.isObjects(issue.ast) ? issue.ast.propertySignatures : [])
  if (issue._tag === "AnyOf") {
    // If the value has the wrong type for every member of a union, stop here, so that the message lists all
    // members.
    const fitsNoMember = issue.issues.every(({ _tag }) => _tag === "InvalidType")
    return fitsNoMember ? { leaf: issue, fields } : findLeaf(issue.issues[0]!, fields)
  }
  return "issue" in issue ? findLeaf(issue.issue, fields) : { leaf: issue, fields }
}

/** A phrase such as "expected string or number". */
const describeType = (type: SchemaAST.AST): string =>
  toPhrase(SchemaIssue.defaultLeafHook(new SchemaIssue.InvalidType(type)))

/** Makes a message of Schema fit into a sentence: "Expected a | b | undefined" becomes "expected a or b". */
const toPhrase = (message: string): string =>
  message
    .replace(/^Expected/, "expected")
    .replace(" | undefined", "")
    .replaceAll(" | ", " or ")

/**
 * The names of options that may hold credentials or an application's data, either directly or further inside.
 */
const secretNames =
  /^(user|password|authorization|metadata|tls|archive|idempotencyKey|value|command|snapshot)$/

/**
 * The invalid value as it appears in the message, with a space in front, or "" if it must not be shown.
 * Messages end up in logs, so they show no object, no value of an option that may hold a secret, and no
 * credentials in a URL.
 */
const showValue = (value: unknown, path: ReadonlyArray<string>): string => {
  if (Predicate.isObjectKeyword(value)) return ""
  // A value that was passed in place of a whole options object could be anything.
  const isWholeOptions = path.length === 0 || path.at(-1) === "options"
  const mayBeSecret = isWholeOptions || path.some((name) => secretNames.test(name))
  if (mayBeSecret && Predicate.isNotNullish(value)) return ""
  const safeValue = Predicate.isString(value) ? hideCredentials(value).slice(0, 200) : value
  return ` ${Formatter.format(safeValue)}`
}

/**
 * Hides everything between a URL's scheme and its last `@`, and its query string. The URL need not be valid.
 */
export const hideCredentials = (url: string): string =>
  url.replace(/^(\w+:\/\/)?.*@/s, "$1…@").replace(/\?.+/s, "?…")

/**
 * Says what to write instead of an unknown name: it suggests the nearest valid name, if any is near, and
 * lists all of them. Two names are near if one begins with the other, or if they differ in at most about a
 * third of the valid name's characters. Case is ignored.
 */
export const suggest = (unknown: string, names: ReadonlyArray<string>): string => {
  // The time for `countEdits` grows with the length of the name, so a huge one is cut.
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
  // At the start of round `i`, `row[j]` is the distance from the first `i` characters of `from` to the first
  // `j` characters of `to`.
  let row = Array.from({ length: to.length + 1 }, (_, j) => j)
  for (let i = 0; i < from.length; i++) {
    const nextRow = [i + 1]
    for (let j = 0; j < to.length; j++) {
      const byInserting = nextRow[j]! + 1
      const byDeleting = row[j + 1]! + 1
      const byReplacing = row[j]! + (from[i] === to[j] ? 0 : 1)
      nextRow.push(Math.min(byInserting, byDeleting, byReplacing))
    }
    row = nextRow
  }
  return row[to.length]!
}

/**
 * Protects a node from payloads that are small in bytes, but very costly to process. The limits are the same
 * in every encoding.
 *
 * - Depth: Schemas, handlers and snapshots recurse into a value, and a stack overflow in a handler stops
 *   every node.
 * - Digits: the time to decode, encode or reduce a number grows with the square of its length.
 * - Repeated text: the binary encoding refers to an earlier string with a few bytes, so 1 MiB can stand for
 *   50 GB.
 * - Items without bytes: a list of nulls is encoded as only its length, so a few bytes can stand for millions
 *   of items. A Schema with such a list is refused altogether.
 *
 * There are two tools. `makeCheck` examines a value, and visits only the fields whose Schema allows it to
 * exceed a limit. `limitText` guards the values that are encoded as strings, and whose cost arises while a
 * Schema parses them.
 */
import * as BigDecimal from "effect/BigDecimal"
import * as Chunk from "effect/Chunk"
import { memoize } from "effect/Function"
import * as HashMap from "effect/HashMap"
import * as HashSet from "effect/HashSet"
import * as Predicate from "effect/Predicate"
import * as Redacted from "effect/Redacted"
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import * as AST from "effect/SchemaAST"
import * as SchemaTransformation from "effect/SchemaTransformation"
import { mapChildren, mapEncoded, schemaOf, withEncoding } from "../state/AstTools.ts"

/** Levels of arrays and objects in one field. */
const maxDepth = 100
export const maxDigits = 1_000
/** By how many characters the text of a payload may exceed its encoded size. */
const maxRepeatedCharacters = 16 * 1024 * 1024

export const tooManyDigits = `a number may have at most ${maxDigits} digits`
const tooDeep = `a value may be nested at most ${maxDepth} levels deep`
const tooRepetitive = `repeated strings may have at most ${maxRepeatedCharacters} characters in total`

export class LimitExceeded extends Error {
  readonly field: string

  constructor(field: string, problem: string) {
    super(`${field}: ${problem}`)
    this.field = field
  }
}

/**
 * Throws `LimitExceeded` if a payload exceeds a limit. It takes a payload or its parsed JSON. Neither need be
 * valid, so the check can run before the Schema does. (`JSON.parse` itself is safe, because it takes linear
 * time at any depth.)
 *
 * `encodedBytes` is the size of the binary encoding from which the payload was decoded. Without it, repeated
 * text is not counted.
 */
export type Check = (payload: unknown, encodedBytes?: number) => void

/**
 * Returns the check for a payload with these fields, or `undefined` if no value of theirs can exceed a limit.
 */
export const makeCheck = (fields: Schema.Struct.Fields): Check | undefined => {
  const listFieldsWith = (test: (ast: AST.AST) => boolean) =>
    Object.keys(fields).filter((name) => contains(fields[name]!.ast, test))
  const unbounded = listFieldsWith(isUnbounded)
  const unboundedOrRepeating = listFieldsWith((ast) => isUnbounded(ast) || canRepeatStrings(ast))
  if (unboundedOrRepeating.length === 0) return undefined
  return (payload, encodedBytes = 0) => {
    if (!Predicate.isObject(payload)) return
    // Neither the length of a string nor the number of references to it can exceed the encoded size. So the
    // text is at most the square of that size, and a small payload need not be counted.
    const mustCountText = encodedBytes ** 2 > maxRepeatedCharacters
    let characters = 0
    for (const name of mustCountText ? unboundedOrRepeating : unbounded) {
      characters += checkAndCountText(name, payload[name], 0)
      if (mustCountText && characters > encodedBytes + maxRepeatedCharacters)
        throw new LimitExceeded(name, tooRepetitive)
    }
  }
}

// --- values -------------------------------------------------------------------------------------------

const largestInteger = 10n ** BigInt(maxDigits) - 1n
const smallestInteger = -largestInteger

/**
 * Throws if a value is too deep or has a number with too many digits. Returns the number of characters in its
 * strings and keys. `field` is the payload's field that contains the value, for the error.
 */
const checkAndCountText = (field: string, value: unknown, depth: number): number => {
  if (typeof value === "string") return value.length
  if (typeof value === "bigint" && (value > largestInteger || value < smallestInteger))
    throw new LimitExceeded(field, tooManyDigits)
  if (typeof value !== "object" || value === null || ArrayBuffer.isView(value)) return 0
  if (depth === maxDepth) throw new LimitExceeded(field, tooDeep)
  // "1e999999999" is short, but adding 1 to it would produce all those digits.
  if (BigDecimal.isBigDecimal(value) && typeof value.scale === "number" && Math.abs(value.scale) > maxDigits)
    throw new LimitExceeded(field, tooManyDigits)
  let characters = 0
  const contents = listContents(value)
  if (contents !== undefined) {
    for (const child of contents) characters += checkAndCountText(field, child, depth + 1)
  } else {
    for (const key of Object.keys(value))
      characters += key.length + checkAndCountText(field, (value as Record<string, unknown>)[key], depth + 1)
  }
  return characters
}

/** What a container holds, or `undefined` for an object that has only its properties. */
const listContents = (value: object): Iterable<unknown> | undefined => {
  if (Array.isArray(value) || value instanceof Map || value instanceof Set) return value
  // Effect's guards, such as `isHashMap`, only look for a certain key. A client can put that key into JSON,
  // so we don't ask them about plain objects.
  if (Object.getPrototypeOf(value) !== Object.prototype) {
    if (HashMap.isHashMap(value) || HashSet.isHashSet(value) || Chunk.isChunk(value)) return value
    if (BigDecimal.isBigDecimal(value)) return [value.value]
    if (Redacted.isRedacted(value)) return [Redacted.value(value)]
    // The `cause` of an Error is usually not enumerable. If it is, the Set keeps it from being visited twice.
    if (value instanceof Error) return new Set<unknown>(Object.values(value)).add(value.cause)
  }
  return undefined
}

// --- Schemas ------------------------------------------------------------------------------------------

/** Whether `test` holds for a part of a Schema, decoded or encoded. It does not enter a `suspend`. */
export const contains = (ast: AST.AST, test: (ast: AST.AST) => boolean): boolean =>
  test(ast) ||
  listParts(ast).some((part) => contains(part, test)) ||
  (ast.encoding?.some(({ to }) => contains(to, test)) ?? false)

const listParts = (ast: AST.AST): ReadonlyArray<AST.AST> => {
  if (AST.isObjects(ast)) return [...ast.propertySignatures, ...ast.indexSignatures].map(({ type }) => type)
  if (AST.isArrays(ast)) return [...ast.elements, ...ast.rest]
  if (AST.isUnion(ast)) return ast.types
  return AST.isDeclaration(ast) ? ast.typeParameters : []
}

/** Whether the AST is one of Effect's own declared types with these names, such as `Schema.Date`. */
const isDeclared = (ast: AST.AST, ...names: ReadonlyArray<string>): boolean => {
  const representation = AST.isDeclaration(ast) ? ast.annotations?.["representation"] : undefined
  return (
    Predicate.hasProperty(representation, "id") &&
    names.some((name) => representation.id === `effect/schema/${name}`)
  )
}

/**
 * Whether this part of a Schema allows a value of any depth, or a number of any length. It says nothing about
 * the part's children, which `contains` tests separately.
 */
const isUnbounded = (ast: AST.AST): boolean => {
  // A class or a container is bounded if its type parameters are, and those are its children. Of the types
  // without parameters, we know that these four are flat. Any other, such as `Json`, may not be.
  if (AST.isDeclaration(ast))
    return ast.typeParameters.length === 0 && !isDeclared(ast, "Uint8Array", "Date", "DateTimeUtc", "URL")
  // A Struct without fields accepts any value.
  if (AST.isObjects(ast)) return listParts(ast).length === 0
  return ["Suspend", "BigInt", "Unknown", "Any", "ObjectKeyword"].includes(ast._tag)
}

/**
 * Whether this part is a collection of Structs. Only there does the binary encoding refer to earlier strings.
 */
const canRepeatStrings = (ast: AST.AST): boolean =>
  (AST.isArrays(ast) || AST.isDeclaration(ast)) &&
  listParts(ast).some((part) => contains(part, AST.isObjects))

/** Whether the binary encoding writes nothing for a value of this type. */
const isWithoutBytes = (ast: AST.AST): boolean =>
  AST.isUnion(ast)
    ? ast.types.length === 1 && isWithoutBytes(ast.types[0]!)
    : ["Null", "Undefined", "Void"].includes(ast._tag)

const hasItemsWithoutBytes = (ast: AST.AST): boolean => {
  const item = findItemType(ast)
  if (item === undefined) return false
  const encodedItem = item.encoding?.at(-1)?.to ?? item
  return isWithoutBytes(encodedItem)
}

/** The type of the items, if the AST is a collection of any length. */
const findItemType = (ast: AST.AST): AST.AST | undefined => {
  if (AST.isArrays(ast)) return ast.rest[0]
  return isDeclared(ast, "ReadonlySet", "HashSet", "Chunk") ? listParts(ast)[0] : undefined
}

// --- values as text -----------------------------------------------------------------------------------

/**
 * A generous bound on the text of a number: a fraction has two numbers, and some room is left for signs and
 * separators. It only keeps parsing fast. A `Check` of the decoded value enforces the exact limit.
 */
const maxNumberLength = 2 * maxDigits + 16

const isShortNumber = Schema.makeFilter((text: string) => text.length <= maxNumberLength || tooManyDigits)

const isShallow = Schema.makeFilter(
  (json: unknown) => Result.isSuccess(Result.try(() => checkAndCountText("", json, 0))) || tooDeep
)

/** A step in the encoding of a Schema that passes its value on unchanged, unless that is too deep. */
const depthCheck = new AST.Link(Schema.Unknown.check(isShallow).ast, SchemaTransformation.passthrough())

/**
 * Returns a Schema with the same encoding, which also limits the values that are encoded as strings. A
 * `Check` of the input sees only a string there, and a `Check` of the result would come too late. So the new
 * Schema refuses a long number before it parses it, and JSON in a string before it recurses too deeply into
 * it. For the JSON format, pass the result of `Schema.toCodecJson`.
 *
 * Throws if the Schema has a collection of items without bytes. If that collection is inside a `suspend`, the
 * error is thrown when the `suspend` is first used.
 */
export const limitText: (ast: AST.AST) => AST.AST = memoize((ast: AST.AST): AST.AST => {
  if (contains(ast, hasItemsWithoutBytes))
    throw new Error(
      "a payload cannot have a collection of only Null, Undefined or Void, because a few bytes could stand for millions of items. Use a count"
    )
  if (!contains(ast, isUnbounded)) return ast
  if (isDeclared(ast, "Rational", "ByteSize")) {
    // These two are text even in the binary encoding. Their JSON codec spells out that string, so that it can
    // be limited.
    const asText = ast.encoding === undefined ? Schema.toCodecJson(schemaOf(ast)).ast : ast
    return limitNumberStrings(asText)
  }
  if (AST.isBigInt(ast) || isDeclared(ast, "BigDecimal", "Duration")) return limitNumberStrings(ast)
  const rebuilt = mapChildren(ast, limitText)
  if (ast.encoding === undefined) return rebuilt
  const links = ast.encoding.map(({ to, transformation }) => new AST.Link(limitText(to), transformation))
  // Decoding runs the links from last to first. If the last one parses a string for a recursive Schema, as in
  // `Schema.fromJsonString`, the depth check goes directly after that step.
  const isRecursiveText = AST.isString(links.at(-1)!.to) && contains(ast, AST.isSuspend)
  return withEncoding(rebuilt, isRecursiveText ? links.toSpliced(-1, 0, depthCheck) : links)
})

/** Limits the length of each string in the encoding of a numeric type. */
const limitNumberStrings = (ast: AST.AST): AST.AST =>
  AST.isString(ast)
    ? Schema.make<Schema.Codec<string>>(ast).check(isShortNumber).ast
    : mapEncoded(ast, limitNumberStrings)

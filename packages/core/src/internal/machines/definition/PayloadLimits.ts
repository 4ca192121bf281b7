/**
 * The limits for values whose cost is not bounded by their size in bytes. They are the same in every
 * encoding.
 *
 * - Depth: Schemas, handlers and snapshots recurse, and a stack overflow in a handler stops every node.
 * - Digits: the time to decode, encode or reduce a number grows with the square of its length.
 * - Repeated text: the binary encoding refers to an earlier string with a few bytes, so 1 MiB can stand for 50
 *   GB.
 * - Items without bytes: a list of nulls is encoded as its length, so a few bytes stand for millions. Its
 *   Schema is refused.
 *
 * Only the fields whose Schema allows such a value are visited.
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
import { mapChildren, mapEncoded, schemaOf, withEncoding } from "../state/StateShape.ts"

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
 * Throws `LimitExceeded`. It takes a payload or its parsed JSON, and neither need be valid, so it can run
 * before the Schema. `JSON.parse` itself takes linear time at any depth. `encodedBytes` is the size of the
 * binary encoding that it came from.
 */
export type Check = (payload: unknown, encodedBytes?: number) => void

/** `undefined` if no value of these fields can exceed a limit. */
export const makeCheck = (fields: Schema.Struct.Fields): Check | undefined => {
  const select = (test: (ast: AST.AST) => boolean) =>
    Object.keys(fields).filter((name) => contains(fields[name]!.ast, test))
  const unbounded = select(isUnbounded)
  const unboundedOrRepeating = select((ast) => isUnbounded(ast) || canRepeat(ast))
  if (unboundedOrRepeating.length === 0) return undefined
  return (payload, encodedBytes = 0) => {
    if (!Predicate.isObject(payload)) return
    // Both the length of a string and the number of references to it are below the size.
    const countsText = encodedBytes ** 2 > maxRepeatedCharacters
    let characters = 0
    for (const name of countsText ? unboundedOrRepeating : unbounded) {
      characters += visit(name, payload[name], 0)
      if (countsText && characters > encodedBytes + maxRepeatedCharacters)
        throw new LimitExceeded(name, tooRepetitive)
    }
  }
}

// --- values -------------------------------------------------------------------------------------------

const largestInteger = 10n ** BigInt(maxDigits) - 1n
const smallestInteger = -largestInteger

/** Checks depth and digits, and returns the number of characters in strings and keys. */
const visit = (field: string, value: unknown, depth: number): number => {
  if (typeof value === "string") return value.length
  if (typeof value === "bigint" && (value > largestInteger || value < smallestInteger))
    throw new LimitExceeded(field, tooManyDigits)
  if (typeof value !== "object" || value === null || ArrayBuffer.isView(value)) return 0
  if (depth === maxDepth) throw new LimitExceeded(field, tooDeep)
  // "1e999999999" is short, but a sum with it has all those digits.
  if (BigDecimal.isBigDecimal(value) && typeof value.scale === "number" && Math.abs(value.scale) > maxDigits)
    throw new LimitExceeded(field, tooManyDigits)
  let characters = 0
  const contents = listContents(value)
  if (contents !== undefined) {
    for (const child of contents) characters += visit(field, child, depth + 1)
  } else {
    for (const key of Object.keys(value))
      characters += key.length + visit(field, (value as Record<string, unknown>)[key], depth + 1)
  }
  return characters
}

/** What a container holds, or `undefined` for an object that has only its properties. */
const listContents = (value: object): Iterable<unknown> | undefined => {
  if (Array.isArray(value) || value instanceof Map || value instanceof Set) return value
  // Effect's guards only look for a key, which a client can put into plain JSON.
  if (Object.getPrototypeOf(value) !== Object.prototype) {
    if (HashMap.isHashMap(value) || HashSet.isHashSet(value) || Chunk.isChunk(value)) return value
    if (BigDecimal.isBigDecimal(value)) return [value.value]
    if (Redacted.isRedacted(value)) return [Redacted.value(value)]
    // The cause of an Error is not enumerable.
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

const isDeclared = (ast: AST.AST, ...names: ReadonlyArray<string>): boolean => {
  const representation = AST.isDeclaration(ast) ? ast.annotations?.["representation"] : undefined
  return (
    Predicate.hasProperty(representation, "id") &&
    names.some((name) => representation.id === `effect/schema/${name}`)
  )
}

const isUnbounded = (ast: AST.AST): boolean => {
  // A class or a container is as bounded as its parameters. Nothing is known about other types, such as
  // `Json`.
  if (AST.isDeclaration(ast))
    return ast.typeParameters.length === 0 && !isDeclared(ast, "Uint8Array", "Date", "DateTimeUtc", "URL")
  // A Struct without fields accepts any value.
  if (AST.isObjects(ast)) return listParts(ast).length === 0
  return ["Suspend", "BigInt", "Unknown", "Any", "ObjectKeyword"].includes(ast._tag)
}

/** Only the Structs in one collection share their strings. */
const canRepeat = (ast: AST.AST): boolean =>
  (AST.isArrays(ast) || AST.isDeclaration(ast)) &&
  listParts(ast).some((part) => contains(part, AST.isObjects))

const isWithoutBytes = (ast: AST.AST): boolean =>
  AST.isUnion(ast)
    ? ast.types.length === 1 && isWithoutBytes(ast.types[0]!)
    : ["Null", "Undefined", "Void"].includes(ast._tag)

const hasItemsWithoutBytes = (ast: AST.AST): boolean => {
  const isCollection = isDeclared(ast, "ReadonlySet", "HashSet", "Chunk")
  const [item] = AST.isArrays(ast) ? ast.rest : isCollection ? listParts(ast) : []
  return item !== undefined && isWithoutBytes(item.encoding?.at(-1)?.to ?? item)
}

// --- values as text -----------------------------------------------------------------------------------

/** A fraction has two numbers and their signs. `Check` has the exact limit. */
const isShortNumber = Schema.makeFilter((text: string) => text.length <= 2 * maxDigits + 16 || tooManyDigits)

const isShallow = Schema.makeFilter(
  (json: unknown) => Result.isSuccess(Result.try(() => visit("", json, 0))) || tooDeep
)
const depthCheck = new AST.Link(Schema.Unknown.check(isShallow).ast, SchemaTransformation.passthrough())

/**
 * A Schema with the same encoding, for the values in strings, which a `Check` of its input cannot see. It
 * refuses a long number before it parses it, and deep JSON before it recurses. For JSON, pass the result of
 * `Schema.toCodecJson`. Throws if the Schema has a collection of items without bytes; inside a `suspend`,
 * when that is first used.
 */
export const limitText: (ast: AST.AST) => AST.AST = memoize((ast: AST.AST): AST.AST => {
  if (contains(ast, hasItemsWithoutBytes))
    throw new Error(
      "a payload cannot have a collection of only Null, Undefined or Void, because a few bytes could stand for millions of items. Use a count"
    )
  if (!contains(ast, isUnbounded)) return ast
  // These two are text in the binary encoding, too.
  if (isDeclared(ast, "Rational", "ByteSize"))
    return limitStrings(ast.encoding === undefined ? Schema.toCodecJson(schemaOf(ast)).ast : ast)
  if (AST.isBigInt(ast) || isDeclared(ast, "BigDecimal", "Duration")) return limitStrings(ast)
  const rebuilt = mapChildren(ast, limitText)
  if (ast.encoding === undefined) return rebuilt
  const links = ast.encoding.map(({ to, transformation }) => new AST.Link(limitText(to), transformation))
  const isRecursiveText = AST.isString(links.at(-1)!.to) && contains(ast, AST.isSuspend)
  return withEncoding(rebuilt, isRecursiveText ? links.toSpliced(-1, 0, depthCheck) : links)
})

const limitStrings = (ast: AST.AST): AST.AST =>
  AST.isString(ast)
    ? Schema.make<Schema.Codec<string>>(ast).check(isShortNumber).ast
    : mapEncoded(ast, limitStrings)

/**
 * The digest of a value with a Schema, in steps.
 *
 * It is computed from the value and not from its snapshot, so it depends neither on the order within a map or
 * a set nor on where a snapshot is cut. An absent field adds nothing, so an optional field that is not used
 * yet keeps the digest.
 */
import { memoize } from "effect/Function"
import type * as AST from "effect/SchemaAST"
import { isShortage } from "../model/Handler.ts"
import * as StateDigest from "../model/StateDigest.ts"
import * as LoneSurrogates from "./LoneSurrogates.ts"
import * as Shape from "./StateShape.ts"

export const make = (ast: AST.AST, state: unknown): StateDigest.Steps => {
  const steps = digestOf(ast, state, { units: 0 })
  return () => steps.next().value
}

function* digestOf(ast: AST.AST, value: unknown, step: { units: number }): Generator<undefined, number> {
  if (step.units++ >= Shape.stepUnits) {
    yield
    step.units = 0
  }
  const shape = Shape.of(ast)
  if (shape._tag === "Transformed") return yield* digestOf(shape.inner, shape.unwrap(value), step)
  if (value === undefined) return 0
  if (shape._tag === "Choice") {
    const member = Shape.memberOf(shape, value)
    if (member !== undefined) return yield* digestOf(member, value, step)
  } else if (typeof value !== "object" || value === null || value instanceof Uint8Array) {
    const scalar =
      value instanceof Uint8Array ? value : ((value as string | number | symbol | null)?.toString() ?? "null")
    if (scalar.length <= Shape.sliceLength || shape._tag !== "Collection") {
      step.units += Shape.unitsOfLength(scalar.length)
      return typeof scalar === "string" ? ofText(scalar, typeof value) : ofBytes(scalar)
    }
  }
  if (shape._tag === "Fields" && shape.is(value)) {
    let digest = 1
    for (const field of shape.fields) {
      const child: unknown = Reflect.get(value as object, field.name)
      const part = child === undefined ? 0 : yield* digestOf(field.ast, child, step)
      if (part !== 0) digest = (digest + mix(ofLabel(field), part)) % modulus
    }
    return digest
  }
  if (shape._tag === "Collection" && shape.is(value)) {
    let digest = 2
    for (const item of shape.items(value as never)) {
      const part = yield* digestOf(shape.item, item, step)
      digest = shape.isOrdered ? mix(digest, part) : (digest + mix(3, part)) % modulus
    }
    return digest
  }
  step.units += opaqueUnits + Shape.unitsOf(value)
  try {
    return ofBytes(makeCodec(ast).encode(value))
  } catch (cause) {
    if (isShortage(cause)) throw cause
    return invalidDigest
  }
}

/**
 * The digest of a value that does not match its Schema. A state without a digest would pass every comparison.
 */
const invalidDigest = 4

/** The units of work that one call of an encoder costs. */
const opaqueUnits = 4

const makeCodec = memoize(LoneSurrogates.makeCodec)

/** Digests stay below this bound, so that the sum of two is exact in a double. */
const modulus = 2 ** 52

const ofBytes = (bytes: Uint8Array): number => StateDigest.ofBytes(bytes) % modulus

const ofLabel = memoize(({ label }: Shape.Field) => ofText(label, "label"))

/** The digest of a scalar as text. `kind` tells 1 from "1". */
const ofText = (text: string, kind: string): number => {
  let low = scramble(kind.charCodeAt(1))
  let high = 0x9e3779b9
  for (let at = 0; at < text.length; at++) {
    low = Math.imul(low ^ text.charCodeAt(at), 0x01000193)
    high = Math.imul(high ^ low ^ (high >>> 15), 0x85ebca6b)
  }
  return join(high, low)
}

const mix = (first: number, second: number): number => {
  const high = scramble(scramble(first / 2 ** 32) + ~(second / 2 ** 32))
  const low = scramble(scramble(first ^ 0x9e3779b9) + (second | 0) + high)
  return join(high ^ scramble(low), low)
}

/** The finalizer of MurmurHash3. */
const scramble = (bits: number): number => {
  const once = Math.imul(bits ^ (bits >>> 16), 0x85ebca6b)
  const twice = Math.imul(once ^ (once >>> 13), 0xc2b2ae35)
  return twice ^ (twice >>> 16)
}

const join = (high: number, low: number): number => (high >>> 12) * 2 ** 32 + (low >>> 0)

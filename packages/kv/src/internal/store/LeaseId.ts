/**
 * The id of a lease. As in etcd, it is a signed 64-bit integer other than 0, which stands for "no lease". In
 * text it is written in hexadecimal, with a minus sign if it is negative.
 */
import * as Schema from "effect/Schema"
import * as SchemaTransformation from "effect/SchemaTransformation"

export type LeaseId = bigint

/** Also checks the type, because `BigInt.asIntN` would throw if a JavaScript caller passed a number. */
export const isInt64 = (id: bigint): boolean => typeof id === "bigint" && BigInt.asIntN(64, id) === id

export const isValid = (id: bigint): boolean => id !== 0n && isInt64(id)

export const format = (id: LeaseId): string => id.toString(16)

const hexPattern = /^-?[0-9a-fA-F]{1,16}$/

/** `BigInt` accepts no sign in front of "0x", so the sign is handled separately. */
const fromHex = (text: string): bigint =>
  text.startsWith("-") ? -BigInt(`0x${text.slice(1)}`) : BigInt(`0x${text}`)

/** The inverse of `format`. Returns `undefined` if the text is not a valid id. */
export const parse = (text: string): LeaseId | undefined => {
  if (!hexPattern.test(text)) return undefined
  const id = fromHex(text)
  return isValid(id) ? id : undefined
}

const expected = "a lease id (hexadecimal, at most 63 bits, not 0)"

/** The Schema encodes an id as text, because a JSON number has only 53 bits of precision. */
export const LeaseId = Schema.String.check(Schema.isPattern(hexPattern, { expected })).pipe(
  Schema.decodeTo(
    Schema.BigInt.check(Schema.makeFilter(isValid, { expected })),
    SchemaTransformation.transform({ decode: fromHex, encode: format })
  )
)

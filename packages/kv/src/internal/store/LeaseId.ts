/** The id of a lease, as in etcd: a signed integer of 64 bits other than 0, which is hexadecimal in text. */
import * as Schema from "effect/Schema"
import * as SchemaTransformation from "effect/SchemaTransformation"

export type LeaseId = bigint

export const isInt64 = (id: bigint): boolean => typeof id === "bigint" && BigInt.asIntN(64, id) === id

export const isValid = (id: bigint): boolean => id !== 0n && isInt64(id)

export const format = (id: LeaseId): string => id.toString(16)

const hex = /^-?[0-9a-fA-F]{1,16}$/

const fromHex = (text: string): bigint =>
  text.startsWith("-") ? -BigInt(`0x${text.slice(1)}`) : BigInt(`0x${text}`)

export const parse = (text: string): LeaseId | undefined =>
  hex.test(text) && isValid(fromHex(text)) ? fromHex(text) : undefined

const expected = "a lease id (hexadecimal, at most 63 bits, not 0)"

/** Encoded as text, because a JSON number has only 53 bits. */
export const LeaseId = Schema.String.check(Schema.isPattern(hex, { expected })).pipe(
  Schema.decodeTo(
    Schema.BigInt.check(Schema.makeFilter(isValid, { expected })),
    SchemaTransformation.transform({ decode: fromHex, encode: format })
  )
)

/**
 * The JSON form of messages, as etcd's gateway has it: bytes in base64, 64-bit numbers as strings, and no
 * zero values.
 */
import * as Predicate from "effect/Predicate"
import type { MessageDescriptor, ValueType } from "effect/protobuf/ProtobufDescriptor"
import type { Codec } from "./Table.ts"

type Fields = Record<string, unknown>
interface Chosen {
  readonly _tag: string
  readonly value: unknown
}

/** `JSON.parse` would round the id of a lease that is given as a number. */
const keepDigits = (_: string, value: unknown, context?: { readonly source?: string }) =>
  typeof value === "number" && !Number.isSafeInteger(value) ? context?.source : value

/** Throws an error that says what is wrong. Unknown names are ignored, as in etcd. */
export const parse = <A>(codec: Codec<A>, text: string): A =>
  // Encoding checks the values, and decoding adds the zero values.
  codec.decode(codec.encode(messageFrom(codec.descriptor, JSON.parse(text, keepDigits)) as never))

const camelCase = (name: string) => name.replace(/_(.)/g, (_, letter: string) => letter.toUpperCase())

const messageFrom = (descriptor: MessageDescriptor, json: unknown): Fields => {
  if (!Predicate.isObject(json)) throw new Error(`invalid ${descriptor.name}: expected an object`)
  const message: Fields = {}
  for (const field of descriptor.fields) {
    const given = json[field.name] ?? json[camelCase(field.name)]
    if (given === undefined || given === null || field.kind === "map") continue
    const from = (item: unknown) => valueFrom(field.name, field.type, item)
    if (field.kind === "list" && !Array.isArray(given))
      throw new Error(`invalid ${field.name}: expected an array`)
    const value = field.kind === "list" ? (given as ReadonlyArray<unknown>).map(from) : from(given)
    if (field.oneof === undefined) message[field.name] = value
    else message[field.oneof.name] = { _tag: field.name, value }
  }
  return message
}

/**
 * Both alphabets, with or without padding. `Buffer` would skip other characters, and so write another key.
 */
const isBase64 = (text: string): boolean => {
  const digits = text.replace(/={1,2}$/, "")
  return !/[^\w+/-]/.test(digits) && digits.length % 4 !== 1
}

const valueFrom = (name: string, type: ValueType, json: unknown): unknown => {
  if (type.kind === "message") return messageFrom(type.message, json)
  if (type.kind === "enum") return type.enum.values.find((value) => value.name === json)?.number ?? json
  // A million digits would take a second.
  if (type.scalar.endsWith("64") && typeof json === "string" && json.length > 32)
    throw new Error(`invalid ${name}: expected a 64-bit integer`)
  if (type.scalar !== "bytes") return json
  if (typeof json !== "string" || !isBase64(json)) throw new Error(`invalid ${name}: expected base64`)
  return Buffer.from(json, "base64")
}

export const from = (descriptor: MessageDescriptor, message: object): Fields => {
  const json: Fields = {}
  for (const field of descriptor.fields) {
    if (field.kind === "map") continue
    const chosen = field.oneof && ((message as Fields)[field.oneof.name] as Chosen | undefined)
    const value = chosen?._tag === field.name ? chosen.value : (message as Fields)[field.name]
    if (!value || (value as { readonly length?: number }).length === 0) continue
    const to = (item: unknown) => valueTo(field.type, item)
    json[field.name] = field.kind === "list" ? (value as ReadonlyArray<unknown>).map(to) : to(value)
  }
  return json
}

const valueTo = (type: ValueType, value: unknown): unknown => {
  if (type.kind === "message") return from(type.message, value as object)
  if (type.kind === "enum") return type.enum.values[value as number]?.name ?? value
  if (value instanceof Uint8Array)
    return Buffer.from(value.buffer, value.byteOffset, value.byteLength).toString("base64")
  return type.scalar.endsWith("64") ? String(value) : value
}

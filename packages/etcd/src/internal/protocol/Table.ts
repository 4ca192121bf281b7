/**
 * A small language for declaring the protobuf messages of etcd's API in TypeScript, in place of `.proto`
 * files and generated code. A message is a _table_ that gives each field its number and its type:
 *
 * ```text
 * const Pair = message("Pair", { key: [1, bytes], revisions: [2, list(int)] })
 * ```
 *
 * Both the TypeScript type of the decoded message and its protobuf descriptor are derived from the table.
 * `codec` passes the descriptor to `effect/protobuf`, which does the encoding and decoding. Tests with real
 * clients check the numbers.
 */
import * as ProtobufDescriptor from "effect/protobuf/ProtobufDescriptor"
import type { DescriptorProto, FieldDescriptorProto } from "effect/protobuf/ProtobufDescriptorProto"
import * as ProtobufMessage from "effect/protobuf/ProtobufMessage"
import * as Result from "effect/Result"

/** The protobuf type of a field. Its values are decoded to `A`. */
export interface Type<A> {
  /** What the descriptor of a field of this type says about the type. */
  readonly field: Pick<FieldDescriptorProto, "type" | "type_name" | "label" | "options">
  /** The definition of a message or an enum. */
  readonly definition?: DescriptorProto
  /**
   * The types of a message's fields, or the type of a list's items. `codec` follows them to find all
   * definitions.
   */
  readonly parts?: ReadonlyArray<Type<unknown>>
  /** Never set. It only carries `A` for the type checker. */
  readonly "~value"?: [A]
}

/** The decoded value of a `Type`, when it is present. */
export type Value<T> = T extends Type<infer A> ? NonNullable<A> : never

/**
 * What may be passed to encode an `A`: the same shape, but each field of a message is optional, at any depth.
 * An absent field has its zero value.
 */
export type Init<A> = A extends Uint8Array | string | number | bigint | boolean | undefined
  ? A
  : A extends ReadonlyArray<infer Item>
    ? ReadonlyArray<Init<Item>>
    : A extends { readonly _tag: infer Tag; readonly value: infer Chosen }
      ? { readonly _tag: Tag; readonly value: Init<Chosen> }
      : { readonly [Name in keyof A]?: Init<A[Name]> | undefined }

/** The numbers that protobuf's `descriptor.proto` gives to the types and labels of fields. */
const fieldTypes = { int64: 3, uint64: 4, bool: 8, string: 9, message: 11, bytes: 12, enum: 14 } as const
const labels = { optional: 1, repeated: 3 } as const

/**
 * The field option `jstype = JS_NUMBER`, which decodes a 64-bit integer to a `number` instead of a `bigint`.
 */
const asNumber = { jstype: 2 } as const

/** An int64 that is a count or a revision. Beyond 2^53 it loses precision. */
export const int: Type<number> = { field: { type: fieldTypes.int64, options: asNumber } }
export const uint: Type<number> = { field: { type: fieldTypes.uint64, options: asNumber } }
/** An int64 that is an id. It is a `bigint`, because an id must not lose any of its bits. */
export const id: Type<bigint> = { field: { type: fieldTypes.int64 } }
export const uid: Type<bigint> = { field: { type: fieldTypes.uint64 } }
export const bool: Type<boolean> = { field: { type: fieldTypes.bool } }
export const string: Type<string> = { field: { type: fieldTypes.string } }
export const bytes: Type<Uint8Array> = { field: { type: fieldTypes.bytes } }

export const list = <A>(item: Type<A>): Type<ReadonlyArray<NonNullable<A>>> => ({
  field: { ...item.field, label: labels.repeated },
  parts: [item]
})

/**
 * An enum whose values are numbered from 0. It is wrapped in a message of its own, `NAMEOf`. In protobuf the
 * names of an enum's values belong to the enclosing scope, and two of etcd's enums have values with the same
 * names, which would clash.
 */
export const enumeration = (name: string, values: ReadonlyArray<string>): Type<number> => ({
  field: { type: fieldTypes.enum, type_name: `.${name}Of.${name}` },
  definition: {
    name: `${name}Of`,
    enum_type: [{ name, value: values.map((value, number) => ({ name: value, number })) }]
  }
})

type Field = readonly [number: number, type: Type<unknown>]

/** Fields of which at most one is set. */
interface OneOf<Fields> {
  readonly oneOf: Fields
}

export const oneOf = <const Fields extends Record<string, Field>>(fields: Fields): OneOf<Fields> => ({
  oneOf: fields
})

/**
 * The decoded value of one row of a table. A `oneOf` becomes a union whose `_tag` is the name of the field
 * that is set.
 */
type Decoded<F> =
  F extends OneOf<infer Fields extends Record<string, Field>>
    ? | { [Tag in keyof Fields]: { readonly _tag: Tag; readonly value: Value<Fields[Tag][1]> } }[keyof Fields]
      | undefined
    : F extends readonly [number, Type<infer A>]
      ? A
      : never

/**
 * Refers to a message by its name. A recursive message needs this, because it is used before it is defined.
 */
export const reference = <A>(name: string): Type<A | undefined> => ({
  field: { type: fieldTypes.message, type_name: `.${name}` }
})

/** Declares a message. Its type includes `undefined`, because a field that holds a message may be absent. */
export const message = <const Fields extends Record<string, Field | OneOf<Record<string, Field>>>>(
  name: string,
  fields: Fields
): Type<{ readonly [Name in keyof Fields]: Decoded<Fields[Name]> } | undefined> => {
  const oneOfNames = Object.keys(fields).filter((rowName) => "oneOf" in fields[rowName]!)
  // A descriptor has one flat list of fields, in which the members of a `oneOf` refer to it by its index.
  const flatFields = Object.entries(fields).flatMap(([rowName, row]) => {
    const members = "oneOf" in row ? row.oneOf : { [rowName]: row }
    const membership = "oneOf" in row ? { oneof_index: oneOfNames.indexOf(rowName) } : {}
    return Object.entries(members).map(([fieldName, [number, type]]) => ({
      type,
      field: { name: fieldName, number, label: labels.optional, ...type.field, ...membership }
    }))
  })
  return {
    ...reference(name),
    definition: {
      name,
      field: flatFields.map(({ field }) => field),
      oneof_decl: oneOfNames.map((oneOfName) => ({ name: oneOfName }))
    },
    parts: flatFields.map(({ type }) => type)
  }
}

export interface Codec<A> {
  readonly descriptor: ProtobufDescriptor.MessageDescriptor
  /** Throws if a value is not of its field's type. */
  readonly encode: (message: Init<A>) => Uint8Array
  /** Throws if the bytes are not a valid message of this type. Unknown fields are skipped. */
  readonly decode: (bytes: Uint8Array) => A
}

/** Builds the encoder and the decoder for a type that `message` has returned. */
export const codec = <A>(type: Type<A | undefined>): Codec<A> => {
  // Collect all types that the message uses, at any depth. The loop also visits the types that it adds to the
  // set.
  const usedTypes = new Set<Type<unknown>>([type])
  for (const { parts = [] } of usedTypes) for (const part of parts) usedTypes.add(part)
  const definitions = Array.from(usedTypes).flatMap(({ definition }) => definition ?? [])
  const file = { name: "etcd.proto", syntax: "proto3", message_type: definitions }
  const descriptors = Result.getOrThrow(ProtobufDescriptor.make([file]))
  const descriptor = descriptors.getMessage(type.definition!.name!)!
  const encode = ProtobufMessage.encode(descriptor)
  const decode = ProtobufMessage.decode(descriptor, { readUnknownFields: false })
  return {
    descriptor,
    encode: (message) => Result.getOrThrow(encode(message as object)),
    decode: (bytes) => Result.getOrThrow(decode(bytes)) as A
  }
}

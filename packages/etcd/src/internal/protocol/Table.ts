/**
 * Protobuf messages as typed tables of field numbers. `effect/protobuf` encodes and decodes them.
 */
import * as ProtobufDescriptor from "effect/protobuf/ProtobufDescriptor"
import type { DescriptorProto, FieldDescriptorProto } from "effect/protobuf/ProtobufDescriptorProto"
import * as ProtobufMessage from "effect/protobuf/ProtobufMessage"
import * as Result from "effect/Result"

/** The type of a field, whose decoded values are `A`. */
export interface Type<A> {
  readonly field: Pick<FieldDescriptorProto, "type" | "type_name" | "label" | "options">
  /** The definition of a message or an enum. */
  readonly definition?: DescriptorProto
  /** The types of a message's fields. */
  readonly parts?: ReadonlyArray<Type<unknown>>
  readonly "~value"?: [A]
}

export type Value<T> = T extends Type<infer A> ? NonNullable<A> : never

/** A message to encode: an absent field has its zero value. */
export type Init<A> = A extends Uint8Array | string | number | bigint | boolean | undefined
  ? A
  : A extends ReadonlyArray<infer Item>
    ? ReadonlyArray<Init<Item>>
    : A extends { readonly _tag: infer Tag; readonly value: infer Chosen }
      ? { readonly _tag: Tag; readonly value: Init<Chosen> }
      : { readonly [Name in keyof A]?: Init<A[Name]> | undefined }

const asNumber = { jstype: 2 } as const

/** An int64 that is a count or a revision. Beyond 2^53 it loses precision. */
export const int: Type<number> = { field: { type: 3, options: asNumber } }
export const uint: Type<number> = { field: { type: 4, options: asNumber } }
/** An int64 that is an id, of which every bit counts. */
export const id: Type<bigint> = { field: { type: 3 } }
export const uid: Type<bigint> = { field: { type: 4 } }
export const bool: Type<boolean> = { field: { type: 8 } }
export const string: Type<string> = { field: { type: 9 } }
export const bytes: Type<Uint8Array> = { field: { type: 12 } }

export const list = <A>(item: Type<A>): Type<ReadonlyArray<NonNullable<A>>> => ({
  field: { ...item.field, label: 3 },
  parts: [item]
})

/**
 * The values are numbered from 0. Each enum is in a message of its own, because two have values with the same
 * names.
 */
export const enumeration = (name: string, values: ReadonlyArray<string>): Type<number> => ({
  field: { type: 14, type_name: `.${name}Of.${name}` },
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

type Decoded<F> =
  F extends OneOf<infer Fields extends Record<string, Field>>
    ? | { [Tag in keyof Fields]: { readonly _tag: Tag; readonly value: Value<Fields[Tag][1]> } }[keyof Fields]
      | undefined
    : F extends readonly [number, Type<infer A>]
      ? A
      : never

/** Refers to a message that is defined later, for a recursive one. */
export const reference = <A>(name: string): Type<A | undefined> => ({
  field: { type: 11, type_name: `.${name}` }
})

export const message = <const Fields extends Record<string, Field | OneOf<Record<string, Field>>>>(
  name: string,
  fields: Fields
): Type<{ readonly [Name in keyof Fields]: Decoded<Fields[Name]> } | undefined> => {
  const groups = Object.keys(fields).filter((group) => "oneOf" in fields[group]!)
  const flat = Object.entries(fields).flatMap(([group, field]) =>
    Object.entries("oneOf" in field ? field.oneOf : { [group]: field }).map(([name, [number, type]]) => ({
      type,
      field: {
        name,
        number,
        label: 1 as const,
        ...type.field,
        ...(groups.includes(group) && { oneof_index: groups.indexOf(group) })
      }
    }))
  )
  return {
    ...reference(name),
    definition: { name, field: flat.map(({ field }) => field), oneof_decl: groups.map((name) => ({ name })) },
    parts: flat.map(({ type }) => type)
  }
}

export interface Codec<A> {
  readonly descriptor: ProtobufDescriptor.MessageDescriptor
  /** Throws if a value is not of its field's type. */
  readonly encode: (message: Init<A>) => Uint8Array
  /** Throws if the bytes are not such a message. */
  readonly decode: (bytes: Uint8Array) => A
}

export const codec = <A>(type: Type<A | undefined>): Codec<A> => {
  const reached = new Set<Type<unknown>>([type])
  for (const { parts = [] } of reached) for (const part of parts) reached.add(part)
  const definitions = Array.from(reached).flatMap(({ definition }) => definition ?? [])
  const file = { name: "etcd.proto", syntax: "proto3", message_type: definitions }
  const descriptor = Result.getOrThrow(ProtobufDescriptor.make([file])).getMessage(type.definition!.name!)!
  const encode = ProtobufMessage.encode(descriptor)
  const decode = ProtobufMessage.decode(descriptor, { readUnknownFields: false })
  return {
    descriptor,
    encode: (message) => Result.getOrThrow(encode(message as object)),
    decode: (bytes) => Result.getOrThrow(decode(bytes)) as A
  }
}

/**
 * The Schemas of options objects, and the function that decodes them all (docs/decisions/options.md).
 *
 * An options object has an interface for its docstrings, and a {@link struct} for its ranges and defaults. The
 * compiler keeps the two in step. {@link decode} refuses unknown names at every level, because a typo would
 * silently leave the default.
 */
import * as ByteSize from "effect/ByteSize"
import * as Cause from "effect/Cause"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Option from "effect/Option"
import * as Predicate from "effect/Predicate"
import * as Record from "effect/Record"
import * as Schema from "effect/Schema"
import * as SchemaGetter from "effect/SchemaGetter"
import * as SchemaParser from "effect/SchemaParser"
import type { InvalidOptions } from "../../RaftConfig.ts"
import { toInvalidOptions } from "./OptionErrors.ts"

const strict = { onExcessProperty: "error" } as const

/**
 * Options that are left out count as `{}`. `name` begins the path in the error, if the options are part of
 * others.
 */
export const decode = <A>(
  schema: Schema.ConstraintDecoder<A>,
  given: unknown,
  name?: string
): Exit.Exit<A, InvalidOptions> =>
  Exit.mapError(SchemaParser.decodeUnknownExit(schema)(given === undefined ? {} : given, strict), (issue) =>
    toInvalidOptions(issue, given, name)
  )

/**
 * {@link decode} for a function that does not return an Effect. A defect, such as a stack overflow, is thrown
 * as it is.
 */
export const decodeOrThrow = <A>(schema: Schema.ConstraintDecoder<A>, given: unknown, name?: string): A => {
  const decoded = decode(schema, given, name)
  if (Exit.isSuccess(decoded)) return decoded.value
  throw Cause.squash(decoded.cause)
}

type PublicName<Key> = Key extends `${infer Name}Millis` ? Name : Key

/** Requires a field for each option, and an option for each field, with a type that the field accepts. */
type Matching<Options, Fields extends Schema.Struct.Fields> = {
  readonly [Missing in Exclude<keyof Options, PublicName<keyof Fields>>]: Schema.Top
} & {
  readonly [Key in keyof Fields]: PublicName<Key> extends keyof Options
    ? Options[PublicName<Key>] extends Fields[Key]["Encoded"]
      ? unknown
      : never
    : never
}

type Defined<A> = { readonly [Key in keyof A]: Exclude<A[Key], undefined> }

export interface Struct<Fields extends Schema.Struct.Fields> extends Schema.Codec<
  Defined<Schema.Struct.Type<Fields>>,
  unknown
> {
  readonly fields: Fields
}

/**
 * The Schema of the interface `Options`. A field such as `timeoutMillis` decodes the option `timeout`, so
 * that the number has its unit in its name. The result lacks the options that are `undefined`, and can
 * therefore be spread over defaults.
 */
export const struct =
  <Options>() =>
  <Fields extends Schema.Struct.Fields>(
    fields: Fields & NoInfer<Matching<Options, Fields>>
  ): Struct<Fields> => {
    const toPublicName = (key: string) => key.replace(/Millis$/, "")
    const names = Object.keys(fields).map((key) => [key, toPublicName(key)] as const)
    const given = Schema.Struct(Record.mapKeys(fields as Record<string, Schema.Codec<unknown>>, toPublicName))
    const expected = `an object with { ${Object.keys(given.fields).join(", ")} }`
    const schema = convert(given.annotate({ identifier: expected }), Schema.Unknown, (options) => {
      const decoded: Record<string, unknown> = {}
      for (const [key, name] of names) if (options[name] !== undefined) decoded[key] = options[name]
      return decoded
    })
    return Object.assign(schema as Schema.Codec<unknown>, { fields }) as Struct<Fields>
  }

const convert = <From, To extends Schema.Top>(
  from: Schema.Codec<From, unknown>,
  to: To,
  f: (value: From) => To["Encoded"]
) =>
  from.pipe(
    Schema.decodeTo(to, {
      decode: SchemaGetter.transform(f),
      encode: SchemaGetter.forbidden(() => "options are not encoded")
    })
  )

/** An option that may be left out. The default is decoded like a given value. */
export const withDefault = <S extends Schema.Top>(schema: S, byDefault: S["Encoded"]) =>
  Schema.withDecodingDefault<S>(Effect.succeed(byDefault))(schema)

/** A number that passes `isValid`. `expected` completes the phrase "expected …", here and below. */
export const number = (expected: string, isValid: (value: number) => boolean) =>
  Schema.Number.check(Schema.makeFilter(isValid, { expected, identifier: expected }))

export const string = (expected: string, isValid: (value: string) => boolean = (text) => text !== "") =>
  Schema.String.check(Schema.makeFilter((text) => isValid(text), { expected, identifier: expected }))

/** A value that is passed on as it is, such as a layer. */
export const opaque = (expected: string, isValid: (value: unknown) => boolean): Schema.Codec<unknown> =>
  Schema.declare((value): value is unknown => isValid(value), { expected })

export const Callback = opaque("a function", Predicate.isFunction)

export const integer = (min: number, max = Infinity) =>
  number(
    max === Infinity ? `an integer of at least ${min}` : `an integer from ${min} to ${max}`,
    (value) => Number.isSafeInteger(value) && value >= min && value <= max
  )

export const Count = integer(1)

const durationUnits = /^(weeks|days|hours|minutes|(milli|micro|nano)?seconds)$/

/** `Duration` takes NaN, an unknown unit and any other object, such as a `Date`, for zero. */
const isMistyped = (value: unknown): boolean => {
  if (typeof value !== "object" || value === null || Duration.isDuration(value)) return Number.isNaN(value)
  if (Array.isArray(value)) return value.some(Number.isNaN)
  const parts = Object.entries(value)
  return (
    parts.length === 0 ||
    parts.some(([unit, count]) => !durationUnits.test(unit) || !Number.isFinite(count ?? 0))
  )
}

/** A `Duration.Input`, decoded to whole milliseconds. What is not a duration becomes NaN. */
export const millis = (expected: string, isValid: (millis: number) => boolean) =>
  convert(Schema.Unknown, number(expected, isValid), (value) => {
    const duration = Duration.fromInput(value as Duration.Input)
    return Option.isNone(duration) || isMistyped(value) ? NaN : Math.ceil(Duration.toMillis(duration.value))
  })

export const Millis = millis(
  'a positive, finite duration such as "500 millis" or "2 seconds"',
  (value) => value > 0 && Number.isSafeInteger(value)
)

export const MillisOrZero = millis(
  'a finite duration such as "2 seconds", or 0',
  (value) => value >= 0 && Number.isSafeInteger(value)
)

/** May also be zero or infinite. */
export const AnyMillis = millis('a duration such as "30 seconds"', (value) => value >= 0)

/** A `ByteSize.Input`, decoded to a number of bytes from 1 to `maxBytes`. */
export const bytes = (maxBytes = Infinity) =>
  convert(
    Schema.Unknown,
    number(
      `a positive size such as "4 MiB", or a number of bytes${maxBytes === Infinity ? "" : `, at most ${maxBytes} bytes`}`,
      (value) => value > 0 && value <= maxBytes
    ),
    (value) =>
      Option.getOrElse(
        Option.flatMap(ByteSize.fromInput(value as ByteSize.Input), ByteSize.toNumber),
        () => NaN
      )
  )

export const Bytes = bytes()

export const duration = (byDefault: Duration.Input) => withDefault(Millis, byDefault)
export const size = (byDefault: ByteSize.Input) => withDefault(Bytes, byDefault)
export const count = (byDefault: number) => withDefault(Count, byDefault)
export const flag = (byDefault: boolean) => withDefault(Schema.Boolean, byDefault)

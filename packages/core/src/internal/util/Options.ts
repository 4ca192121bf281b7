/** Parses the options that do not use `OptionSchema.ts` yet, which replaces this file. */
import * as ByteSize from "effect/ByteSize"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Formatter from "effect/Formatter"
import * as Inspectable from "effect/Inspectable"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import { InvalidOptions } from "../../RaftConfig.ts"

const invalid = (option: string, value: unknown, expected: string) =>
  Effect.fail(
    new InvalidOptions({
      option,
      detail: `invalid value "${Inspectable.toStringUnknown(value, 0)}": expected ${expected}`
    })
  )

/**
 * The value of an adapter's option in whole milliseconds. Fails unless it is a positive, finite duration.
 */
export const toMillis = (option: string, value: Duration.Input): Effect.Effect<number, InvalidOptions> => {
  const millis = Option.match(Duration.fromInput(value), { onNone: () => NaN, onSome: Duration.toMillis })
  return millis > 0 && millis < Infinity
    ? Effect.succeed(Math.ceil(millis))
    : invalid(option, value, 'a positive, finite duration such as "500 millis" or "2 seconds"')
}

/**
 * The value of an adapter's option in bytes, or `byDefault` if it is not set. Fails unless it is from 1 to `maxBytes`.
 */
export const toBytes = <Default extends number | undefined>(
  option: string,
  value: ByteSize.Input | undefined,
  byDefault: Default,
  maxBytes = Infinity
): Effect.Effect<number | Default, InvalidOptions> => {
  if (value === undefined) return Effect.succeed(byDefault)
  const bytes = Option.getOrElse(Option.flatMap(ByteSize.fromInput(value), ByteSize.toNumber), () => NaN)
  const limit = maxBytes === Infinity ? "" : `, at most ${maxBytes} bytes`
  return bytes > 0 && bytes <= maxBytes
    ? Effect.succeed(bytes)
    : invalid(option, value, `a positive size such as "4 MiB"${limit}`)
}

/**
 * Decodes an option with its Schema, for adapters.
 */
export const decodeOption = <A>(
  option: string,
  schema: Schema.ConstraintDecoder<A>,
  value: unknown
): Effect.Effect<A, InvalidOptions> =>
  Effect.mapError(Schema.decodeUnknownEffect(schema)(value), ({ message }) => {
    const detail = `invalid value ${Formatter.format(value)}: ${message.replaceAll(/\s*\n\s*/g, " ")}`
    return new InvalidOptions({ option, detail })
  })

/**
 * Converts options in Effect's notation, such as `electionTimeout: "1 second"` and `maxCommandBytes: "4 MiB"`, to numbers whose
 * names carry their unit. `known` has the names of the result. Fails for any other option, because a typo would silently leave
 * the default.
 */
export const toNumbers = Effect.fnUntraced(function* (settings: object, known: ReadonlyArray<string>) {
  const numbers: Record<string, unknown> = {}
  for (const [option, value] of Object.entries(settings) as Array<[string, unknown]>) {
    if (value === undefined) continue
    const invalid = (expected: string) =>
      new InvalidOptions({ option, detail: `invalid value ${Formatter.format(value)}: expected ${expected}` })
    if (known.includes(`${option}Millis`)) {
      const duration = Duration.fromInput(value as Duration.Input)
      if (Option.isNone(duration)) return yield* invalid('a duration such as "500 millis" or "2 seconds"')
      numbers[`${option}Millis`] = Math.ceil(Duration.toMillis(duration.value))
    } else if (option.endsWith("Millis") || !known.includes(option)) {
      const names = known.map((name) => name.replace(/Millis$/, "")).join(", ")
      return yield* new InvalidOptions({ option, detail: `unknown option; expected one of: ${names}` })
    } else if (option.endsWith("Bytes")) {
      const bytes = Option.flatMap(ByteSize.fromInput(value as ByteSize.Input), ByteSize.toNumber)
      if (Option.isNone(bytes)) return yield* invalid('a number of bytes, or a size such as "4 MiB"')
      numbers[option] = bytes.value
    } else {
      numbers[option] = value
    }
  }
  return numbers
})

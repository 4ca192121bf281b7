/**
 * Converts options in Effect's notation, such as `electionTimeout: "1 second"` and `maxCommandBytes: "4 MiB"`, to the
 * numbers that the modules below use, whose names carry their unit.
 */
import * as ByteSize from "effect/ByteSize"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Formatter from "effect/Formatter"
import * as Option from "effect/Option"
import { InvalidOptions } from "../../../RaftConfig.ts"

/** `known` has the names of the result. Fails for any other option, because a typo would silently leave the default. */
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

/**
 * Options with durations and sizes in Effect's notation, such as `electionTimeout: "1 second"` and
 * `maxCommandBytes: "4 MiB"`. The modules below use numbers with the unit in the name.
 */
import * as ByteSize from "effect/ByteSize"
import * as Duration from "effect/Duration"

/** `T` with `Duration.Input` for each `...Millis`, whose name loses the unit, and `ByteSize.Input` for each `...Bytes`. */
export type Settings<T> = {
  readonly [K in keyof T as K extends `${infer Name}Millis` ? Name : K]?:
    | (K extends `${string}Millis` ? Duration.Input : K extends `${string}Bytes` ? ByteSize.Input : T[K])
    | undefined
}

/** Converts settings to numbers. `durations` has the names of the options in milliseconds, with their unit. */
export const toNumbers = (settings: object, durations: ReadonlyArray<string>): Record<string, unknown> =>
  Object.fromEntries(
    Object.entries(settings).flatMap(([name, value]: [string, unknown]) => {
      if (value === undefined) return []
      if (durations.includes(`${name}Millis`))
        return [[`${name}Millis`, Duration.toMillis(value as Duration.Input)]]
      if (name.endsWith("Bytes"))
        return [[name, ByteSize.toNumberUnsafe(ByteSize.fromInputUnsafe(value as ByteSize.Input))]]
      return [[name, value]]
    })
  )

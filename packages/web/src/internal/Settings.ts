/** Validates the options of the layers, because a limit that is not a number would silently limit nothing. */
import { InvalidOptions } from "@effect-raft/core/RaftConfig"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"

const invalid = (option: string, detail: string) => Effect.fail(new InvalidOptions({ option, detail }))

export const validateMillis = (option: string, input: Duration.Input, min: number, max: number) => {
  const millis = Option.match(Duration.fromInput(input), { onNone: () => NaN, onSome: Duration.toMillis })
  return millis >= min && millis <= max
    ? Effect.succeed(millis)
    : invalid(option, `expected a duration from ${min} to ${max} milliseconds`)
}

export const validateLimits = <Limits extends Record<string, number>>(
  defaults: Limits,
  given: Partial<Limits> = {}
) => {
  for (const [name, value] of Object.entries(given)) {
    if (!Object.hasOwn(defaults, name))
      return invalid(`limits.${name}`, `expected one of: ${Object.keys(defaults).join(", ")}`)
    if (!Number.isSafeInteger(value) || value < 1)
      return invalid(`limits.${name}`, "expected a positive integer")
  }
  return Effect.succeed<Limits>({ ...defaults, ...given })
}

export const validateOrigins = (origins: ReadonlyArray<string> | undefined) => {
  const wrong = origins?.find((origin) => !/^[a-z][a-z0-9+.-]*:\/\/[^/*\s]+$/.test(origin))
  return wrong === undefined
    ? Effect.succeed(origins)
    : invalid(
        "origins",
        `expected an origin without a path or wildcard, such as "https://example.com", but got "${wrong}"`
      )
}

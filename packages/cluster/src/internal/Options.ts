import { InvalidOptions } from "@effect-raft/core/RaftConfig"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Inspectable from "effect/Inspectable"
import * as Option from "effect/Option"

/** Unlike the core's `toMillis`, it allows zero and infinity. */
export const toDuration = (
  option: string,
  value: unknown
): Effect.Effect<Duration.Duration, InvalidOptions> => {
  const duration = Duration.fromInput(value as Duration.Input)
  if (Option.isSome(duration)) return Effect.succeed(duration.value)
  const detail = `invalid value "${Inspectable.toStringUnknown(value)}": expected a duration such as "30 seconds"`
  return Effect.fail(new InvalidOptions({ option, detail }))
}

/**
 * Validates and compiles the `crons` of a state machine's definition. A _cron_ is a rule that schedules a
 * command or a job periodically. `definition/Compiler.ts` compiles the crons, and on the leader,
 * `schedule/CronRunner.ts` fires them.
 */
import * as Cron from "effect/Cron"
import * as DateTime from "effect/DateTime"
import * as Option from "effect/Option"
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import { messageOf } from "../../util/ErrorText.ts"
import * as OptionSchema from "../../util/OptionSchema.ts"

/** A cron as the application writes it, without its types. */
export interface AnyCron {
  readonly cron: Cron.Cron
  /** The name of the command or job. */
  readonly run: string
  readonly payload?: object
}

export interface CompiledCron {
  /** The cron's key in `crons`. */
  readonly label: string
  /**
   * Its expression and time zone. Crons with the same text have the same due times. The text is stored in the
   * log, where it shows whether a release has changed the cron.
   */
  readonly text: string
  /** The name of the command or job that it runs. */
  readonly name: string
  readonly kind: "Job" | "Command"
  /** The encoded command or job. */
  readonly payload: Uint8Array
  /** The first due time that is later than the given one. Both are in milliseconds since the epoch. */
  readonly nextMillis: (afterMillis: number) => number
}

/** Encodes a command or a job. Throws if there is none with this name, or if the payload is invalid. */
type EncodeItem = (name: string, payload: unknown) => { readonly isJob: boolean; readonly bytes: Uint8Array }

export const maxCrons = 1000
/** The same limit as in `meta.schedule`. */
const maxPayloadBytes = 64 * 1024
const validLabel = /^[\w-]{1,100}$/

const schema = OptionSchema.struct<AnyCron>()({
  cron: OptionSchema.opaque('a Cron such as Cron.parseUnsafe("30 2 * * *", "Europe/Berlin")', Cron.isCron),
  run: OptionSchema.string("the name of a command or job"),
  payload: Schema.optional(Schema.Unknown)
})

/** Throws an error that names the state machine, its first invalid cron, and what is wrong with that. */
export const compile = (
  machineName: string,
  crons: Readonly<Record<string, AnyCron>>,
  encodeItem: EncodeItem
): ReadonlyArray<CompiledCron> => {
  if (Object.keys(crons).length > maxCrons)
    throw new Error(`${machineName}: at most ${maxCrons} crons are allowed`)
  return Object.entries(crons).map(([label, written]) => {
    try {
      return compileOne(label, written, encodeItem)
    } catch (cause) {
      throw new Error(`${machineName}: the cron "${label}" is invalid: ${messageOf(cause)}`, { cause })
    }
  })
}

const compileOne = (label: string, written: AnyCron, encodeItem: EncodeItem): CompiledCron => {
  if (!validLabel.test(label)) throw new Error("expected a name of 1 to 100 letters, digits, _ and -")
  OptionSchema.decodeOrThrow(schema, written)
  const { cron, payload = {}, run } = written
  const { bytes, isJob } = encodeItem(run, payload)
  if (bytes.byteLength > maxPayloadBytes)
    throw new Error(`the payload takes ${bytes.byteLength} bytes; at most ${maxPayloadBytes} are allowed`)

  // Without a time zone, `Cron` would use that of the host, so the due times could change with the leader.
  const timeZone = Option.getOrElse(cron.tz, () => DateTime.zoneMakeNamedUnsafe("UTC"))
  const nextMillis = (afterMillis: number) =>
    Cron.next(cron, DateTime.makeZonedUnsafe(afterMillis, { timeZone })).getTime()
  // `Cron.next` throws for an expression that is never due, such as one for 30 February.
  const isNeverDue = Result.isFailure(Result.try(() => nextMillis(0)))
  if (isNeverDue) throw new Error(`no date matches ${Cron.format(cron)}`)

  const text = toText(cron, timeZone)
  return { label, text, name: run, kind: isJob ? "Job" : "Command", payload: bytes, nextMillis }
}

/** Describes everything on which the due times depend, which is more than `Cron.format` shows. */
const toText = (cron: Cron.Cron, timeZone: DateTime.TimeZone): string => {
  // The option `and` says that a date must match both the day and the weekday, instead of either. It is set
  // if setting it makes no difference.
  const withAnd = Cron.make({ ...cron, tz: Option.getOrUndefined(cron.tz), and: true })
  const needsDayAndWeekday = Cron.equals(cron, withAnd)

  const parts = [Cron.format(cron), DateTime.zoneToString(timeZone)]
  if (needsDayAndWeekday) parts.push("(day and weekday)")
  if (cron.onDstOverlap !== "earlier") parts.push(`(DST overlap: ${cron.onDstOverlap})`)
  return parts.join(" ")
}

/** The `crons` of a definition: their check, and their due times. `schedule/CronRunner.ts` fires them. */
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
  readonly run: string
  readonly payload?: object
}

export type CompiledCron = ReturnType<typeof compileOne>

type EncodeItem = (name: string, payload: unknown) => { readonly isJob: boolean; readonly bytes: Uint8Array }

export const maxCrons = 1000
const maxPayloadBytes = 64 * 1024
const validLabel = /^[\w-]{1,100}$/

const schema = OptionSchema.struct<AnyCron>()({
  cron: OptionSchema.opaque('a Cron such as Cron.parseUnsafe("30 2 * * *", "Europe/Berlin")', Cron.isCron),
  run: OptionSchema.string("the name of a command or job"),
  payload: Schema.optional(Schema.Unknown)
})

/** Throws an error that names the first mistake. */
export const compile = (
  machine: string,
  crons: Readonly<Record<string, AnyCron>>,
  encodeItem: EncodeItem
): ReadonlyArray<CompiledCron> => {
  if (Object.keys(crons).length > maxCrons)
    throw new Error(`${machine}: at most ${maxCrons} crons are allowed`)
  return Object.entries(crons).map(([label, written]) => {
    try {
      return compileOne(label, written, encodeItem)
    } catch (cause) {
      throw new Error(`${machine}: the cron "${label}" is invalid: ${messageOf(cause)}`, { cause })
    }
  })
}

/** `label` is the key of the cron in `crons`, and its `name` is the command or job that it runs. */
const compileOne = (label: string, written: AnyCron, encodeItem: EncodeItem) => {
  if (!validLabel.test(label)) throw new Error("expected a name of 1 to 100 letters, digits, _ and -")
  OptionSchema.decodeOrThrow(schema, written)
  const { cron, payload = {}, run } = written
  const { bytes, isJob } = encodeItem(run, payload)
  if (bytes.byteLength > maxPayloadBytes)
    throw new Error(`the payload takes ${bytes.byteLength} bytes; at most ${maxPayloadBytes} are allowed`)

  // Without a zone `Cron` takes that of the host, which may change with the leader.
  const timeZone = Option.getOrElse(cron.tz, () => DateTime.zoneMakeNamedUnsafe("UTC"))
  /** The first due time that is later than the given one. Both are in milliseconds since the epoch. */
  const nextMillis = (afterMillis: number) =>
    Cron.next(cron, DateTime.makeZonedUnsafe(afterMillis, { timeZone })).getTime()
  if (Result.isFailure(Result.try(() => nextMillis(0))))
    throw new Error(`no date matches ${Cron.format(cron)}`)

  // `format` does not show whether a date must match both its day and its weekday, or either.
  const needsBoth = Cron.equals(cron, Cron.make({ ...cron, tz: Option.getOrUndefined(cron.tz), and: true }))
  /** Its expression and time zone. Crons with the same text have the same due times. */
  const text = [
    Cron.format(cron),
    DateTime.zoneToString(timeZone),
    ...(needsBoth ? ["(day and weekday)"] : []),
    ...(cron.onDstOverlap === "earlier" ? [] : [`(DST overlap: ${cron.onDstOverlap})`])
  ].join(" ")
  return { label, text, name: run, kind: isJob ? "Job" : "Command", payload: bytes, nextMillis } as const
}

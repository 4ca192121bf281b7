/**
 * A line with the bytes, the rate and the time left of long work. It appears only on a terminal, and is
 * erased at the end.
 */
import { Monotonic } from "@effect-raft/core/unstable"
import * as ByteSize from "effect/ByteSize"
import * as Context from "effect/Context"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Schedule from "effect/Schedule"
import * as Stream from "effect/Stream"
import * as LiveLines from "./LiveLines.ts"

/** A phase of the work, such as "checking". */
export interface Step {
  readonly label: string
  readonly doneBytes: number
  /** May be an estimate. */
  readonly totalBytes?: number | undefined
}

const Report = Context.Reference<(step: Step) => Effect.Effect<void>>("effect-raft/Progress", {
  defaultValue: () => () => Effect.void
})

/** Sets what is shown. Outside {@link show} it does nothing. */
export const report = (step: Step): Effect.Effect<void> => Report.use((set) => set(step))

/**
 * Reports the bytes that pass. `totalBytes` is asked each time, because it may be known only after the first.
 */
export const count = <E, R>(
  bytes: Stream.Stream<Uint8Array, E, R>,
  label: string,
  totalBytes: () => number | undefined
): Stream.Stream<Uint8Array, E, R> =>
  Stream.suspend(() => {
    let doneBytes = 0
    return Stream.tap(bytes, ({ byteLength }) =>
      report({ label, doneBytes: (doneBytes += byteLength), totalBytes: totalBytes() })
    )
  })

const refreshMillis = 200

/** Shows what `work` reports. */
export const show = <A, E, R>(work: Effect.Effect<A, E, R>): Effect.Effect<A, E, R> =>
  LiveLines.use((lines) => (lines === undefined ? work : showOn(lines, work)))

export const showOn = <A, E, R>(
  lines: LiveLines.LiveLines,
  work: Effect.Effect<A, E, R>
): Effect.Effect<A, E, R> =>
  Effect.suspend(() => {
    let step: Step | undefined
    let first: (Step & { readonly atMillis: number }) | undefined
    const draw = Effect.flatMap(Monotonic.currentMillis, (atMillis) => {
      if (step === undefined) return Effect.void
      if (first?.label !== step.label || first.doneBytes > step.doneBytes) first = { ...step, atMillis }
      const millis = atMillis - first.atMillis
      const bytesPerSecond = millis < refreshMillis ? 0 : (1000 * (step.doneBytes - first.doneBytes)) / millis
      return lines.show([format(step, bytesPerSecond)])
    })
    // A new step is drawn at once, because it may block the event loop.
    const set = (next: Step) => {
      step = next
      return next.label === first?.label ? Effect.void : draw
    }
    return Effect.forkScoped(Effect.repeat(draw, Schedule.spaced(refreshMillis))).pipe(
      Effect.andThen(Effect.provideService(work, Report, set)),
      Effect.scoped,
      Effect.ensuring(Effect.andThen(lines.show([]), lines.leave))
    )
  })

const formatBytes = (bytes: number): string =>
  ByteSize.format(ByteSize.bytes(Math.round(bytes)), { precision: 1, trailingZeros: true })

/** Such as "saving: 120.0 MiB of 1.0 GiB, 40.0 MiB/s, 23s left". An estimate that is exceeded is left out. */
const format = ({ doneBytes, label, totalBytes = 0 }: Step, bytesPerSecond: number): string => {
  const leftBytes = totalBytes - doneBytes
  if (doneBytes === 0 && leftBytes <= 0) return `${label}…`
  const parts = [formatBytes(doneBytes) + (leftBytes >= 0 ? ` of ${formatBytes(totalBytes)}` : "")]
  if (bytesPerSecond > 0) parts.push(`${formatBytes(bytesPerSecond)}/s`)
  if (bytesPerSecond > 0 && leftBytes > 0)
    parts.push(`${Duration.format(Duration.seconds(Math.ceil(leftBytes / bytesPerSecond)))} left`)
  return `${label}: ${parts.join(", ")}`
}

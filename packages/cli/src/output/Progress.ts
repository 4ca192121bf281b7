/**
 * A progress line for long work, such as a backup or an import, with the bytes done, the rate and the time
 * left.
 *
 * A subcommand wraps the work in {@link show}, and any code inside it calls {@link report} or {@link count}. The
 * line appears only on a terminal, and is erased when the work ends, whether it succeeds or not.
 */
import { Monotonic } from "@effect-raft/core/unstable"
import * as ByteSize from "effect/ByteSize"
import * as Context from "effect/Context"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Schedule from "effect/Schedule"
import * as Stream from "effect/Stream"
import * as LiveLines from "./LiveLines.ts"

/** A phase of the work, and how far it has come. */
export interface Step {
  /** The name of the phase, such as "checking". Reports with the same label belong to the same step. */
  readonly label: string
  readonly doneBytes: number
  /** The size of the whole step, if it is known. It may be an estimate. */
  readonly totalBytes?: number | undefined
}

/**
 * The function that receives reports. The default ignores them, and {@link showOn} provides one that draws.
 */
const Reporter = Context.Reference<(step: Step) => Effect.Effect<void>>("effect-raft/Progress", {
  defaultValue: () => () => Effect.void
})

/** Sets what the progress line shows. Outside {@link show} it does nothing. */
export const report = (step: Step): Effect.Effect<void> => Reporter.use((onReport) => onReport(step))

/**
 * Passes a stream through, and reports the bytes so far as the progress of the step `label`. `totalBytes` is
 * called for each chunk, because the total may become known only after the stream has begun.
 */
export const count = <E, R>(
  bytes: Stream.Stream<Uint8Array, E, R>,
  label: string,
  totalBytes: () => number | undefined
): Stream.Stream<Uint8Array, E, R> =>
  Stream.suspend(() => {
    let doneBytes = 0
    return Stream.tap(bytes, ({ byteLength }) => {
      doneBytes += byteLength
      return report({ label, doneBytes, totalBytes: totalBytes() })
    })
  })

/**
 * The time between two drawings of the line. A rate is shown only once it has been measured for this long.
 */
const refreshMillis = 200

/** Runs `work`, and shows what it reports if standard output is a terminal. */
export const show = <A, E, R>(work: Effect.Effect<A, E, R>): Effect.Effect<A, E, R> =>
  LiveLines.use((lines) => (lines === undefined ? work : showOn(lines, work)))

/** Like {@link show}, but draws on the given lines. */
export const showOn = <A, E, R>(
  lines: LiveLines.LiveLines,
  work: Effect.Effect<A, E, R>
): Effect.Effect<A, E, R> =>
  Effect.suspend(() => {
    /** The latest report. */
    let latest: Step | undefined
    /**
     * The first report of the current step, and when it was drawn. The rate is the average since then. It is
     * replaced when a new step begins, or when the count of bytes falls below its own.
     */
    let baseline: (Step & { readonly atMillis: number }) | undefined

    const draw = Effect.flatMap(Monotonic.currentMillis, (nowMillis) => {
      if (latest === undefined) return Effect.void
      if (baseline?.label !== latest.label || baseline.doneBytes > latest.doneBytes) {
        baseline = { ...latest, atMillis: nowMillis }
      }
      const elapsedMillis = nowMillis - baseline.atMillis
      const bytesSinceBaseline = latest.doneBytes - baseline.doneBytes
      const bytesPerSecond = elapsedMillis < refreshMillis ? 0 : (1000 * bytesSinceBaseline) / elapsedMillis
      return lines.show([formatLine(latest, bytesPerSecond)])
    })
    const drawPeriodically = Effect.repeat(draw, Schedule.spaced(refreshMillis))

    // Most reports wait for the next periodic drawing. But a new step is drawn at once, because its work may
    // block the event loop, and the line would show the previous step for all that time.
    const onReport = (step: Step) => {
      latest = step
      const isNewStep = step.label !== baseline?.label
      return isNewStep ? draw : Effect.void
    }

    const eraseLine = Effect.andThen(lines.show([]), lines.leave)
    return Effect.forkScoped(drawPeriodically).pipe(
      Effect.andThen(Effect.provideService(work, Reporter, onReport)),
      Effect.scoped,
      Effect.ensuring(eraseLine)
    )
  })

const formatBytes = (bytes: number): string =>
  ByteSize.format(ByteSize.bytes(Math.round(bytes)), { precision: 1, trailingZeros: true })

/**
 * A line such as "saving: 120.0 MiB of 1.0 GiB, 40.0 MiB/s, 23s left". The total and the time left are
 * omitted if the total is unknown, or was an estimate that has been exceeded. A step without any bytes shows
 * only its label, as in "checking…". `bytesPerSecond` is 0 if there is no rate to show.
 */
const formatLine = ({ doneBytes, label, totalBytes = 0 }: Step, bytesPerSecond: number): string => {
  // An unknown total counts as 0, so it is treated like an estimate that has been exceeded.
  const leftBytes = totalBytes - doneBytes
  if (doneBytes === 0 && leftBytes <= 0) return `${label}…`
  const parts = [formatBytes(doneBytes) + (leftBytes >= 0 ? ` of ${formatBytes(totalBytes)}` : "")]
  if (bytesPerSecond > 0) parts.push(`${formatBytes(bytesPerSecond)}/s`)
  if (bytesPerSecond > 0 && leftBytes > 0) {
    const timeLeft = Duration.seconds(Math.ceil(leftBytes / bytesPerSecond))
    parts.push(`${Duration.format(timeLeft)} left`)
  }
  return `${label}: ${parts.join(", ")}`
}

/**
 * What a scenario is, and what it is given: how long to measure, a directory on the disk to be measured, and
 * somewhere to put what it finds. A scenario is a file in `scenarios/`.
 */
import * as CliError from "effect/cli/CliError"
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import type * as FileSystem from "effect/FileSystem"
import * as Schema from "effect/Schema"
import type * as Scope from "effect/Scope"
import { type Case, describe, type Measurement } from "./Measurement.ts"
import type { Layout } from "./Summary.ts"
import * as WarmUp from "./WarmUp.ts"

/** A measurement that could not be made, in words for the person who asked for it. */
export class BenchFailed extends Schema.TaggedError<BenchFailed>()("BenchFailed", {
  message: Schema.String
}) {
  override get [CliError.userMessage]() {
    return this.message
  }
}

/** A measurement, but for what the bench adds to it by itself. */
export interface Finding {
  readonly subject: string
  readonly case: Case
  readonly nodeFlags?: string
  readonly round: number
  readonly figures: Figures
}

export interface Bench {
  /** Repetitions of each measurement. */
  readonly rounds: number
  /** How long one measurement takes, without its warm-up. */
  readonly seconds: number
  /** A fraction of the usual sizes will do: a look whether it works, not a figure to be quoted. */
  readonly isQuick: boolean
  /** Only the cases whose description contains this are measured. */
  readonly only: string
  /** An earlier checkout to compare with. */
  readonly before?: string | undefined
  /** The numbers of live queries to measure. */
  readonly subscribers?: ReadonlyArray<number> | undefined
  /** An empty directory of this scenario's own. */
  readonly directory: string
  readonly report: (finding: Finding) => Effect.Effect<void>
}

export const isChosen = (bench: Bench, measured: Case): boolean => describe(measured).includes(bench.only)

export type Figures = Measurement["figures"]

/** What a scenario may use. */
export type Needs = Scope.Scope | FileSystem.FileSystem

export interface Scenario {
  readonly name: string
  readonly summary: string
  /** Replaces the usual 5 rounds of 4 seconds. */
  readonly defaults?: Pick<Bench, "rounds" | "seconds">
  /** The columns of the usual table, or a function that prints another. */
  readonly layout: Layout | ((measurements: ReadonlyArray<Measurement>) => string)
  /** May return a caption for the table. */
  readonly run: (bench: Bench) => Effect.Effect<string | void, BenchFailed, Needs>
}

/** Something to be measured in every round. */
export interface Variant<E, R> extends Omit<Finding, "round" | "figures"> {
  readonly measure: Effect.Effect<Figures, E, R>
}

/** A variant whose rounds can have any length. */
export interface Load<E, R> extends Omit<Variant<E, R>, "measure"> {
  readonly measure: (seconds: number) => Effect.Effect<Figures, E, R>
}

/**
 * Warms up all subjects of one case, and measures them at once afterwards, before another case makes V8
 * discard code.
 */
export const warmInTurns = Effect.fnUntraced(function* <E, R>(
  bench: Bench,
  position: WarmUp.Position,
  loads: ReadonlyArray<Load<E, R>>
) {
  // The first warm-up takes minutes. These lines show that it is running, and how the CPU time falls.
  const subjects = loads.map(
    (load) => (seconds: number) =>
      Effect.tap(load.measure(seconds), (figures) =>
        Console.error(
          `warm-up: ${describe(load.case)}, ${load.subject}: ${Math.round(figures["serverCpuMicrosPerOp"]!)} µs`
        )
      )
  )
  const ofWarmUp = bench.isQuick ? [] : yield* WarmUp.untilSteady(position, subjects)
  const variants = loads.map((load, at) => ({
    ...load,
    measure: Effect.map(load.measure(bench.seconds), (figures) => ({ ...figures, ...ofWarmUp[at] }))
  }))
  yield* inTurns(bench, variants)
})

/**
 * Measures the variants in turns, round after round, so that what the machine does besides falls on all of
 * them alike.
 */
export const inTurns = <E, R>(
  bench: Bench,
  variants: ReadonlyArray<Variant<E, R>>
): Effect.Effect<void, E, R> =>
  Effect.gen(function* () {
    for (let round = 1; round <= bench.rounds; round++) {
      for (const { measure, ...variant } of variants) {
        const figures = yield* measure
        yield* bench.report({ ...variant, round, figures })
      }
    }
  })

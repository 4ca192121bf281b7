/**
 * The interface between the command line (`Cli.ts`) and the benchmarks in `scenarios/`. Each benchmark is a
 * `Scenario`. For each of its runs it is given a `Bench`, which has the user's settings and takes the
 * results.
 *
 * This file also has the two loops with which scenarios measure several systems fairly: `measureInTurns`, and
 * `warmUpAndMeasure`, which warms them up first. `Measurement.ts` defines subject, case, figure, run and
 * round.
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

/** The benchmark cannot go on. The command line prints the message for the user. */
export class BenchFailed extends Schema.TaggedError<BenchFailed>()("BenchFailed", {
  message: Schema.String
}) {
  override get [CliError.userMessage]() {
    return this.message
  }
}

/**
 * What a scenario reports. `Cli.ts` makes it a `Measurement` by adding the scenario, commit, run and load
 * average.
 */
export interface Finding {
  readonly subject: string
  readonly case: Case
  readonly round: number
  readonly figures: Figures
}

/** What a scenario is given for one run. */
export interface Bench {
  /** How often each measurement is repeated. */
  readonly rounds: number
  /** How long one measurement takes, without its warm-up. */
  readonly seconds: number
  /**
   * Set by `--quick`, which only checks that the scenario works. It may then use small sizes and skip
   * warm-ups.
   */
  readonly isQuick: boolean
  /** Only the cases whose description contains this text are to be measured; see `isChosen`. */
  readonly only: string
  /** For the scenario `compare`: the directory of an earlier checkout, which is measured too. */
  readonly before?: string | undefined
  /** For the scenario `postgres`: the numbers of live queries with which to measure. */
  readonly subscribers?: ReadonlyArray<number> | undefined
  /** An empty directory for the servers' data, on the disk to be measured. It is deleted after the run. */
  readonly directory: string
  /** Prints a result, and keeps it for the table and the `--json` file. */
  readonly report: (finding: Finding) => Effect.Effect<void>
}

/** Whether `--only` selects this case. Without that flag, all cases are selected. */
export const isChosen = (bench: Bench, measured: Case): boolean => describe(measured).includes(bench.only)

export type Figures = Measurement["figures"]

/** The services that a scenario may use. The Scope closes at the end of the run. */
export type Needs = Scope.Scope | FileSystem.FileSystem

export interface Scenario {
  /** The argument of `pnpm bench` that selects this scenario. */
  readonly name: string
  /** One line, for `--help` and for the heading of the table. */
  readonly summary: string
  /** The defaults of `--rounds` and `--seconds`. Without this, they are 5 rounds of 4 seconds. */
  readonly defaults?: Pick<Bench, "rounds" | "seconds">
  /** The layout for `Summary.table`, or a function that formats the scenario's own table. */
  readonly layout: Layout | ((measurements: ReadonlyArray<Measurement>) => string)
  /** Does one run, and passes its results to `bench.report`. It may return a caption for the table. */
  readonly run: (bench: Bench) => Effect.Effect<string | void, BenchFailed, Needs>
}

/** One subject in one case, with the Effect that measures it for one round. */
export interface Variant<E, R> extends Omit<Finding, "round" | "figures"> {
  readonly measure: Effect.Effect<Figures, E, R>
}

/** A variant that can be measured for any number of seconds, as a warm-up requires. */
export interface Load<E, R> extends Omit<Variant<E, R>, "measure">, WarmUp.Subject<E, R> {}

/**
 * Measures each variant once per round, and reports the results. The variants take turns, so that other
 * activity on the host affects all of them alike. Every second round has the reverse order (A, B, B, A, …),
 * so that no variant is always the first.
 */
export const measureInTurns = <E, R>(
  bench: Bench,
  variants: ReadonlyArray<Variant<E, R>>
): Effect.Effect<void, E, R> =>
  Effect.gen(function* () {
    for (let round = 1; round <= bench.rounds; round++) {
      const inOrder = round % 2 === 1 ? variants : variants.toReversed()
      for (const { measure, ...variant } of inOrder) {
        const figures = yield* measure
        yield* bench.report({ ...variant, round, figures })
      }
    }
  })

/**
 * Warms up the subjects of one case, and then measures them with `measureInTurns`. The measurement follows at
 * once, because another case in between could make V8 discard the code that it has just optimized. Each
 * reported round also gets the figures of its subject's warm-up. `--quick` skips the warm-up.
 *
 * `position` says whether this is the first case that the servers run, which needs a longer warm-up.
 * `companions` are measured in the same turns, but without a warm-up, so they must run nearly the same code
 * as `loads`.
 */
export const warmUpAndMeasure = Effect.fnUntraced(function* <E, R>(
  bench: Bench,
  position: WarmUp.Position,
  loads: ReadonlyArray<Load<E, R>>,
  companions: ReadonlyArray<Load<E, R>> = []
) {
  const warmUpFigures = bench.isQuick
    ? []
    : yield* WarmUp.untilSteady(
        position,
        loads.map((load) => ({ ...load, measure: measureWithProgress(load) }))
      )
  const variants = [...loads, ...companions].map((load, index) => ({
    subject: load.subject,
    case: load.case,
    measure: Effect.map(load.measure(bench.seconds), (figures) => ({ ...figures, ...warmUpFigures[index] }))
  }))
  yield* measureInTurns(bench, variants)
})

/**
 * Returns the load's `measure`, extended to print the CPU time per operation to stderr. The first warm-up
 * takes minutes, and these lines show the user that it is making progress.
 */
const measureWithProgress =
  <E, R>(load: Load<E, R>) =>
  (seconds: number) =>
    Effect.tap(load.measure(seconds), (figures) =>
      Console.error(
        `warm-up: ${describe(load.case)}, ${load.subject}: ${Math.round(figures["serverCpuMicrosPerOp"]!)} µs`
      )
    )

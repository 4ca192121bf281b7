/**
 * The search behind `pnpm seeds`. Several workers run one seed after another, each in a _runner_: a child
 * process that is replaced after a failure (see `RunnerProcess.ts`).
 *
 * The next run always goes to the simulation that has had the least time for each of its shares, so a new or
 * slower simulation does not make the search longer. A simulation leaves the search when it has failed,
 * because its further failures would mostly have the same cause.
 */
import * as Clock from "effect/Clock"
import * as Console from "effect/Console"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as RunnerProcess from "./RunnerProcess.ts"

export interface Options extends RunnerProcess.Options {
  readonly simulations: ReadonlyArray<{ readonly name: string; readonly shares: number }>
  /** The seeds of each simulation count up from this one. */
  readonly firstSeed: number
  /** The most runs of each simulation. It may be infinite. */
  readonly maxRuns: number
  /** No run begins after this time, but those under way are finished. It may be infinite. */
  readonly maxSeconds: number
  readonly workers: number
}

/** What the search has done with one simulation so far. */
export interface Tally {
  readonly name: string
  readonly shares: number
  /** The runs that have begun. */
  runs: number
  /** The time of the runs that have ended. */
  seconds: number
  readonly failedSeeds: Array<number>
}

interface FailedRun {
  readonly name: string
  readonly seed: number
  readonly failure: string
}

/** Searches until the time or the runs are used up, and prints each failure as soon as it is found. */
export const search = Effect.fnUntraced(function* (options: Options) {
  const deadlineMillis = (yield* Clock.currentTimeMillis) + options.maxSeconds * 1_000
  const tallies = options.simulations.map((simulation): Tally => ({
    ...simulation,
    runs: 0,
    seconds: 0,
    failedSeeds: []
  }))

  /** Runs seeds in a new runner until one fails. Returns `undefined` if the search is over first. */
  const findFailure = Effect.gen(function* () {
    const runner = yield* RunnerProcess.start(options)
    while ((yield* Clock.currentTimeMillis) < deadlineMillis) {
      const tally = chooseNext(tallies, options.maxRuns)
      if (tally === undefined) break
      const { name } = tally
      const seed = options.firstSeed + tally.runs
      tally.runs += 1
      const [duration, { failure }] = yield* Effect.timed(runner.run({ name, seed, trace: false }))
      tally.seconds += Duration.toSeconds(duration)
      if (failure === undefined) continue
      tally.failedSeeds.push(seed)
      return { name, seed, failure }
    }
    return undefined
  }).pipe(Effect.scoped)

  const work = Effect.gen(function* () {
    while (true) {
      const failedRun = yield* findFailure
      if (failedRun === undefined) return
      yield* report(failedRun, options)
    }
  })

  yield* Effect.replicateEffect(work, options.workers, { concurrency: "unbounded" })
  return tallies
})

/** At first no run has ended, so the numbers of runs break the tie, and spread the workers. */
const chooseNext = (tallies: ReadonlyArray<Tally>, maxRuns: number): Tally | undefined =>
  tallies
    .filter(({ failedSeeds, runs }) => failedSeeds.length === 0 && runs < maxRuns)
    .toSorted(
      (one, other) => one.seconds / one.shares - other.seconds / other.shares || one.runs - other.runs
    )
    .at(0)

/**
 * Prints a failure with the command that repeats it. It first repeats the run in a new runner, to get the
 * trace, and to find out whether the failure depends on what the previous runner had run before.
 */
const report = Effect.fnUntraced(function* ({ failure, name, seed }: FailedRun, options: Options) {
  const runner = yield* RunnerProcess.start(options)
  const { failure: repeated = "no failure" } = yield* runner.run({ name, seed, trace: true })
  const description =
    firstLineOf(repeated) === firstLineOf(failure)
      ? repeated
      : `${failure}\nThe run depends on more than its seed. In a new process, and with a trace, it gave: ${repeated}`
  yield* Console.log(`\nFAILED: pnpm seeds ${name} --seed ${seed} --runs 1\n${description}\n`)
}, Effect.scoped)

const firstLineOf = (text: string): string => text.split("\n")[0]!

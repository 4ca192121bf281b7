/**
 * The command line of `pnpm bench`. It runs the chosen scenarios one after the other, prints each measurement
 * as a line of JSON, and prints a table at the end of each scenario. With `--json`, it also appends the
 * measurements to a file.
 *
 * A scenario is one benchmark. It is executed `--runs` times, each time with new servers, and within a run
 * each measurement is repeated `--rounds` times. `Measurement.ts` defines the other terms.
 *
 * If a scenario fails, the command stops. The `--json` file keeps the runs that had finished, and gets
 * nothing of the failed one.
 */
import * as Argument from "effect/cli/Argument"
import * as Command from "effect/cli/Command"
import * as Flag from "effect/cli/Flag"
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import * as FileSystem from "effect/FileSystem"
import * as Option from "effect/Option"
import * as Os from "node:os"
import * as NodePath from "node:path"
import { repositoryRoot } from "./cluster/Program.ts"
import * as Commit from "./Commit.ts"
import * as Measurement from "./Measurement.ts"
import * as MeasurementFile from "./MeasurementFile.ts"
import { maxSubscribers } from "./postgres/Tables.ts"
import { BenchFailed } from "./Scenario.ts"
import type { Bench, Finding, Scenario } from "./Scenario.ts"
import * as Summary from "./Summary.ts"
import { compare } from "./scenarios/Compare.ts"
import { failover } from "./scenarios/Failover.ts"
import { largeState } from "./scenarios/LargeState.ts"
import { overload } from "./scenarios/Overload.ts"
import { postgres } from "./scenarios/Postgres.ts"
import { regions } from "./scenarios/Regions.ts"
import { sqliteLarge } from "./scenarios/SqliteLarge.ts"
import { sqliteFaults } from "./scenarios/SqliteFaults.ts"
import { startCheck } from "./scenarios/StartCheck.ts"

const scenarios: ReadonlyArray<Scenario> = [
  compare,
  postgres,
  overload,
  failover,
  regions,
  largeState,
  sqliteLarge,
  startCheck,
  sqliteFaults
]

/** For a scenario without `defaults` of its own. The help texts below repeat these numbers. */
const standardDefaults = { rounds: 5, seconds: 4 }

const flags = {
  names: Argument.Literals(
    "scenario",
    scenarios.map(({ name }) => name)
  ).pipe(Argument.withDescription("What to run; `compare` by default"), Argument.variadic()),
  quick: Flag.Boolean("quick").pipe(
    Flag.withDescription("One short round of each: whether it works, not a figure to be quoted"),
    Flag.withDefault(false)
  ),
  runs: Flag.Int("runs").pipe(
    Flag.filter(
      (runs) => runs >= 1,
      () => "a whole number of at least 1"
    ),
    Flag.withDescription("Separate runs, each with new servers. Ratios are printed as the range of all runs"),
    Flag.withDefault(1)
  ),
  rounds: Flag.Int("rounds").pipe(
    Flag.filter(
      (rounds) => rounds >= 1,
      () => "a whole number of at least 1"
    ),
    Flag.withDescription(
      "Repetitions of each measurement in a run; 5 by default, 3 for `compare` and `postgres`, 1 for `overload` and with --quick"
    ),
    Flag.optional
  ),
  seconds: Flag.Finite("seconds").pipe(
    Flag.filter(
      (seconds) => seconds > 0,
      () => "a number above 0"
    ),
    Flag.withDescription(
      "How long one measurement takes; 4 by default, 2 for `compare` and `postgres`, 8 for `overload`, 1 with --quick"
    ),
    Flag.optional
  ),
  only: Flag.String("only").pipe(
    Flag.withMetavar("TEXT"),
    Flag.withDescription("Only the cases whose description contains this, such as `clients 64`"),
    Flag.withDefault("")
  ),
  before: Flag.String("before").pipe(
    Flag.withMetavar("DIR"),
    Flag.withDescription("For `compare`: an earlier checkout, with its packages installed"),
    Flag.optional
  ),
  subscribers: Flag.Int("subscribers").pipe(
    Flag.filter(
      (count) => count >= 1 && count <= maxSubscribers,
      () => `a whole number from 1 to ${maxSubscribers}`
    ),
    Flag.withDescription(
      `For \`postgres\`: how many live queries, repeatable; ${maxSubscribers} by default, 30 with --quick`
    ),
    Flag.atLeast(0)
  ),
  json: Flag.File("json").pipe(
    Flag.withMetavar("FILE"),
    Flag.withDescription(
      "Append each finished run to FILE. The tables also include the runs that it has already. Not with --quick"
    ),
    Flag.optional
  ),
  directory: Flag.Directory("directory", { mustExist: true }).pipe(
    Flag.withMetavar("DIR"),
    Flag.withDescription("Lay the data here, on the disk to be measured; the working directory by default"),
    Flag.withDefault(".")
  )
}

const command = Command.make(
  "bench",
  flags,
  Effect.fnUntraced(function* (input) {
    if (input.quick && Option.isSome(input.json)) {
      return yield* new BenchFailed({
        message:
          "--quick cannot be combined with --json, because its figures would count as a real run. Leave one of them out"
      })
    }
    if (Option.isSome(input.before)) yield* requireCheckout(input.before.value)
    const commits = {
      now: yield* Commit.read(repositoryRoot),
      before: Option.isSome(input.before) ? yield* Commit.read(input.before.value) : undefined
    }
    const jsonFile = Option.getOrUndefined(input.json)
    if (jsonFile !== undefined) yield* MeasurementFile.requirePublishable(jsonFile, commits.now)
    const chosen =
      input.names.length === 0 ? [compare] : scenarios.filter(({ name }) => input.names.includes(name))
    let measurementCount = 0
    for (const scenario of chosen) {
      const { rounds, seconds } = scenario.defaults ?? standardDefaults
      const options = {
        directory: input.directory,
        isQuick: input.quick,
        only: input.only,
        before: Option.getOrUndefined(input.before),
        subscribers: input.subscribers.length > 0 ? input.subscribers : undefined,
        rounds: Option.getOrElse(input.rounds, () => (input.quick ? 1 : rounds)),
        seconds: Option.getOrElse(input.seconds, () => (input.quick ? 1 : seconds))
      }
      measurementCount += yield* runScenario(scenario, input.runs, jsonFile, commits, options)
    }
    if (measurementCount === 0) {
      const names = chosen.map(({ name }) => name).join(", ")
      return yield* new BenchFailed({
        message:
          `No case of ${names} is described with "${input.only}". Expected a text such as "operation transfer, clients 64". ` +
          "To see all cases, run the scenario with --quick and without --only"
      })
    }
  })
).pipe(
  Command.withDescription(
    `Measure effect-raft. The scenarios are:\n\n${scenarios.map(({ name, summary }) => `    ${name}: ${summary}\n`).join("")}\n` +
      "  Prints one line of JSON for each measurement and a table of medians at the end; ± is half of the distance " +
      "between the best and the worst round."
  )
)

/** Fails unless `directory` is a checkout from which `Program.bundle` can build a server. */
const requireCheckout = Effect.fnUntraced(function* (directory: string) {
  const fs = yield* FileSystem.FileSystem
  for (const needed of ["tools/build/bundle.ts", "node_modules"]) {
    if (yield* Effect.isSuccess(fs.access(NodePath.join(directory, needed)))) continue
    return yield* new BenchFailed({
      message: `--before: ${directory} has no ${needed}; expected a checkout of effect-raft in which \`pnpm install\` has run`
    })
  }
})

/**
 * Runs a scenario `runs` times, and prints its table. The table also covers the runs of this scenario that
 * `jsonFile` already holds. Returns the number of new measurements.
 */
const runScenario = Effect.fnUntraced(function* (
  scenario: Scenario,
  runs: number,
  jsonFile: string | undefined,
  commits: Record<"now" | "before", string | undefined>,
  options: Omit<Bench, "report">
) {
  const fs = yield* FileSystem.FileSystem
  const recorded = jsonFile === undefined ? [] : yield* MeasurementFile.read(jsonFile)
  // Append nothing, so that a file that cannot be written fails now, and not after a run of 15 minutes.
  if (jsonFile !== undefined) yield* MeasurementFile.append(jsonFile, [])
  const earlier = recorded.filter((measurement) => measurement.scenario === scenario.name)
  /** The earlier measurements, followed by the new ones as the scenario reports them. */
  const measurements = Array.from(earlier)

  /** Does one run in a new temporary directory. Its servers and that directory are gone when it returns. */
  const runOnce = Effect.fnUntraced(function* (run: number) {
    const directory = yield* fs.makeTempDirectoryScoped({ directory: options.directory, prefix: ".bench-" })
    const countBeforeRun = measurements.length
    const report = (finding: Finding) => {
      const commit = finding.subject === "before" ? commits.before : commits.now
      const measurement = {
        ...finding,
        scenario: scenario.name,
        ...(commit !== undefined && { commit }),
        run,
        machineLoad: Os.loadavg()[0] ?? 0
      }
      measurements.push(measurement)
      return Console.log(Measurement.encodeLine(measurement))
    }
    const caption = yield* scenario.run({ ...options, directory, report })
    if (jsonFile !== undefined) yield* MeasurementFile.append(jsonFile, measurements.slice(countBeforeRun))
    return caption
  }, Effect.scoped)

  // The tables group measurements by the number of their run, so continue the numbering of the file.
  const firstRun = (earlier.at(-1)?.run ?? 0) + 1
  let lastCaption: string | void = undefined
  for (let run = firstRun; run < firstRun + runs; run++) {
    lastCaption = yield* runOnce(run)
  }

  if (measurements.length > 0) yield* Console.log(formatResults(scenario, measurements, lastCaption))
  return measurements.length - earlier.length
})

/** The text at the end of a scenario: its name and summary, the caption if there is one, and the table. */
const formatResults = (
  { layout, name, summary }: Scenario,
  measurements: ReadonlyArray<Measurement.Measurement>,
  caption: string | void
): string => {
  const table = typeof layout === "function" ? layout(measurements) : Summary.table(measurements, layout)
  const captionParagraph = caption === undefined ? "" : `\n${caption}\n\n`
  return `\n${name}: ${summary}\n${captionParagraph}${table}\n`
}

/** Runs the benchmark with the arguments that follow `pnpm bench`. */
export const run = (args: ReadonlyArray<string>) => Command.runWith(command, { version: "0.0.0" })(args)

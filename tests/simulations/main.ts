/**
 * `pnpm seeds` searches the simulations of `Catalogue.ts` for bugs, with seeds that no earlier search is
 * likely to have tried.
 *
 * ```text
 * pnpm seeds --seconds 1800             all simulations, for half an hour
 * pnpm seeds autopilot archive          two of them, for a minute
 * pnpm seeds raft --seed 475 --runs 1   one run, with the end of its trace if it fails
 * ```
 *
 * When you have fixed a failure, add its seed to the simulation's `regressionSeeds`, which the CI gate runs.
 * To add a simulation, write a function of the type `Catalogue.Run`, and give it an entry in the catalogue.
 */
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import * as NodeServices from "@effect/platform-node/NodeServices"
import * as Argument from "effect/cli/Argument"
import * as Command from "effect/cli/Command"
import * as Flag from "effect/cli/Flag"
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import { randomInt } from "node:crypto"
import { availableParallelism } from "node:os"
import { intAtLeast } from "../../packages/cli/src/flags/Flags.ts"
import * as Catalogue from "./Catalogue.ts"
import * as Search from "./Search.ts"

const parameters = {
  names: Argument.Literals("simulation", Catalogue.names).pipe(
    Argument.withDescription(`What to search; by default all of: ${Catalogue.names.join(", ")}`),
    Argument.variadic()
  ),
  seconds: intAtLeast("seconds", 1).pipe(
    Flag.withDescription("Begin no run after this time; 60 by default, and no limit with --runs"),
    Flag.optional
  ),
  seed: intAtLeast("seed", 0).pipe(
    Flag.withDescription(
      "The first seed of each simulation, from which later runs count up; random by default"
    ),
    Flag.withDefault(randomInt(1_000, 1_000_000_000))
  ),
  runs: intAtLeast("runs", 1).pipe(
    Flag.withDescription("The most runs of each simulation; no limit by default"),
    Flag.withDefault(Infinity)
  ),
  workers: intAtLeast("workers", 1).pipe(
    Flag.withDescription("The number of concurrent runs; one per CPU core by default"),
    Flag.withDefault(availableParallelism())
  ),
  timeout: intAtLeast("timeout", 1).pipe(
    Flag.withDescription("The seconds after which a run counts as hung, and fails; 180 by default"),
    Flag.withDefault(180)
  )
}

const searchAndSummarize = Effect.fnUntraced(function* (
  input: Command.Command.Config.Infer<typeof parameters>
) {
  const names = input.names.length === 0 ? Catalogue.names : [...new Set(input.names)]
  yield* Console.log(`The first seed is ${input.seed}.`)
  const tallies = yield* Search.search({
    program: new URL("runner.ts", import.meta.url),
    simulations: names.map((name) => ({ name, shares: Catalogue.simulations[name].shares ?? 1 })),
    firstSeed: input.seed,
    maxRuns: input.runs,
    maxSeconds: Option.getOrElse(input.seconds, () => (input.runs === Infinity ? 60 : Infinity)),
    workers: input.workers,
    timeoutSeconds: input.timeout
  })

  yield* Console.table(tallies.map((tally) => ({ ...tally, seconds: Math.round(tally.seconds) })))
  const untried = tallies.filter(({ runs }) => runs === 0).map(({ name }) => name)
  if (untried.length > 0) yield* Console.error(`No time was left for ${untried.join(", ")}. Raise --seconds.`)
  if (untried.length > 0 || tallies.some(({ failedSeeds }) => failedSeeds.length > 0)) process.exitCode = 1
})

Command.make("seeds", parameters, searchAndSummarize).pipe(
  Command.withDescription(
    "Search the simulations for bugs with new seeds, and print the command that repeats each failure. " +
      "A simulation that has failed gets no further seeds. Exits with 1 if a run fails, or a simulation gets no run."
  ),
  Command.run({ version: "0.0.0" }),
  Effect.provide(NodeServices.layer),
  NodeRuntime.runMain
)

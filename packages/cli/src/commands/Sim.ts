/**
 * `effect-raft sim`: runs the key-value store on simulated clusters with faults.
 *
 * A _run_ simulates one cluster on virtual time, and is fully determined by its seed and the settings.
 * `SimRuns` spreads the runs over threads, and stops at the first seed that fails a check. It returns only
 * the figures of the runs. So whenever this command needs more of a run, such as its trace, it runs that seed
 * again.
 *
 * A run's _trace_ lists the messages and decisions of the nodes, and its _history_ the calls of the clients
 * with their results.
 */
import { Monotonic } from "@effect-raft/core/unstable"
import { simulateSeed } from "@effect-raft/testing/unstable"
import * as NodeOs from "node:os"
import * as RaftTest from "@effect-raft/testing/RaftTest"
import * as Clock from "effect/Clock"
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import type * as FileSystem from "effect/FileSystem"
import * as Option from "effect/Option"
import * as Command from "effect/cli/Command"
import * as Flag from "effect/cli/Flag"
import { CommandFailed, failed } from "../ExitCode.ts"
import * as Flags from "../flags/Flags.ts"
import { machine, workload } from "../sim/KvWorkload.ts"
import * as SimOutput from "../sim/SimOutput.ts"
import * as SimRuns from "../sim/SimRuns.ts"
import * as SimSettings from "../sim/SimSettings.ts"

const flags = {
  seed: Flags.intAtLeast("seed", 0).pipe(
    Flag.withDescription("The seed of the first run; later runs count up from it"),
    Flag.withDefault(1)
  ),
  runs: Flags.intAtLeast("runs", 1).pipe(
    Flag.withDescription("The number of runs; 100 by default"),
    Flag.optional
  ),
  time: Flags.duration("time").pipe(
    Flag.withDescription("Stop after this much real time, such as 90s, 10m or 2h"),
    Flag.optional
  ),
  nodes: Flags.intAtLeast("nodes", 1).pipe(
    Flag.filter(
      (nodes) => nodes <= 7,
      () => "at most 7"
    ),
    Flag.withDescription("The number of nodes; 1 to 7 by default, depending on the seed"),
    Flag.optional
  ),
  duration: Flags.duration("duration").pipe(
    Flag.withDescription("How long each run injects faults, in virtual time; 5 to 20 seconds by default"),
    Flag.optional
  ),
  rate: Flags.intAtLeast("rate", 1).pipe(
    Flag.withDescription(
      "Total client operations per virtual second; 5 to 100 by default, depending on the seed"
    ),
    Flag.optional
  ),
  heartbeat: Flags.intAtLeast("heartbeat", 1).pipe(
    Flag.withMetavar("MILLIS"),
    Flag.withDescription("The heartbeat interval; 100 by default"),
    Flag.optional
  ),
  faults: Flag.Literals("faults", SimSettings.faultKinds).pipe(
    Flag.withDescription(
      "swarm: faults that depend on the seed; overload: load spikes, imports, slowness and pauses, with checks of progress; " +
        "none: no faults, to measure the speed of the simulator; swarm by default"
    ),
    Flag.withDefault("swarm" as const)
  ),
  storage: Flag.Literals("storage", SimSettings.kinds).pipe(
    Flag.withDescription(
      "The nodes' storage: memory, the write-ahead log on simulated files (wal), or either, depending on the " +
        "seed (mixed); mixed by default"
    ),
    Flag.withDefault("mixed" as const)
  ),
  state: Flag.Literals("state", SimSettings.stateKinds).pipe(
    Flag.withDescription(
      "Where the nodes keep their state: in memory, in a simulated database, or in such a database in a quarter of the runs with " +
        "faults (mixed); mixed by default"
    ),
    Flag.withDefault("mixed" as const)
  ),
  jobs: Flags.intAtLeast("jobs", 1).pipe(
    Flag.withDescription("The number of concurrent runs; one per CPU core by default"),
    Flag.optional
  ),
  trace: Flag.String("trace").pipe(
    Flag.withMetavar("FILE"),
    Flag.withDescription(
      "Write the trace of the last or the failed run to FILE, one line per message and decision"
    ),
    Flag.optional
  ),
  history: Flag.String("history").pipe(
    Flag.withMetavar("FILE"),
    Flag.withDescription(
      "Write that run's client calls and their results to FILE, as ndjson (docs/concepts/linearizability.md)"
    ),
    Flag.optional
  ),
  untilFailure: Flag.Boolean("until-failure").pipe(
    Flag.withDescription("Continue until a run fails, or --time is up"),
    Flag.withDefault(false)
  )
}

type Input = Command.Command.Config.Infer<typeof flags>

export const sim = Command.make(
  "sim",
  flags,
  Effect.fnUntraced(function* (input) {
    const clock = yield* Clock.Clock
    const startMillis = Monotonic.millisOf(clock)
    const elapsedMillis = () => Monotonic.millisOf(clock) - startMillis
    const limitMillis = Option.getOrElse(input.time, () => Number.POSITIVE_INFINITY)
    // With --time but without --runs, the default of 100 runs does not apply.
    const isOpenEnded = input.untilFailure || (Option.isSome(input.time) && Option.isNone(input.runs))
    const runs = isOpenEnded ? Number.POSITIVE_INFINITY : Option.getOrElse(input.runs, () => 100)
    const showProgress = makeProgress(runs, elapsedMillis)
    const files = { trace: Option.getOrUndefined(input.trace), history: Option.getOrUndefined(input.history) }
    const settings = settingsOf(input)

    const { summary, failedSeed } = yield* SimRuns.runAll({
      firstSeed: input.seed,
      runs,
      jobs: Option.getOrElse(input.jobs, () => NodeOs.availableParallelism()),
      settings,
      onRun: (progress) => {
        showProgress(progress)
        // Returning `false` ends the simulation.
        return elapsedMillis() < limitMillis
      }
    }).pipe(Effect.orDie, Effect.ensuring(eraseProgress))
    const tookMillis = elapsedMillis()

    if (failedSeed !== undefined) return yield* reportFailure(failedSeed, settings, files)
    if (files.trace !== undefined || files.history !== undefined) {
      // All runs have passed, so the files are about the last one, whose seed is `summary.seed`.
      const options = { ...SimSettings.toOptions(settings), trace: true }
      yield* SimOutput.write(files, simulateSeed(machine, workload, summary.seed, options))
    }
    yield* Console.log(SimOutput.summaryOf(summary, tookMillis))
  })
).pipe(
  Command.withDescription(
    "Run the key-value store on simulated clusters: the real code on virtual time, with faults that depend on a seed. " +
      "It checks the safety properties of the Raft paper after every step, that the clients' results are linearizable, and " +
      "that the cluster recovers at the end. The same seed gives the same run on any host. " +
      "Exit codes: 0 all checks passed; 1 a check failed, with the seed and the shortest fault schedule; 2 wrong usage."
  ),
  Command.withShortDescription("Simulate clusters with faults")
)

const settingsOf = (input: Input): SimSettings.SimSettings => ({
  nodes: Option.getOrUndefined(input.nodes),
  durationMillis: Option.getOrUndefined(input.duration),
  operationsPerSecond: Option.getOrUndefined(input.rate),
  heartbeatIntervalMillis: Option.getOrUndefined(input.heartbeat),
  faults: input.faults,
  storage: input.storage,
  state: input.state
})

/**
 * Repeats the failed run in this thread, to find the shortest schedule of faults that still fails. Then it
 * writes the requested files, and fails with the report and a command that repeats the run.
 *
 * `RaftTest.simulate` reports a failed check as the defect `SimulationFailed`. If it succeeds instead, the
 * same seed has given two different runs, which is a bug.
 */
const reportFailure = (
  seed: number,
  settings: SimSettings.SimSettings,
  files: SimOutput.Files
): Effect.Effect<never, CommandFailed, FileSystem.FileSystem> =>
  RaftTest.simulate(machine, workload, { ...SimSettings.toOptions(settings), seed, runs: 1 }).pipe(
    Effect.andThen(
      Effect.die(
        new Error(
          `seed ${seed} failed on another thread but passes on this one: the run is not deterministic`
        )
      )
    ),
    Effect.catchDefect((defect) =>
      defect instanceof RaftTest.SimulationFailed
        ? Effect.andThen(
            SimOutput.write(files, defect.report as SimOutput.Run),
            Effect.fail(
              new CommandFailed({
                message: `${defect.message}\n\nagain: effect-raft sim --seed ${seed} --runs 1${SimSettings.toFlags(settings)}`,
                exitCode: failed
              })
            )
          )
        : Effect.die(defect)
    )
  )

/** Real time between two progress lines. */
const progressEveryMillis = 200

/** Moves a terminal's cursor to the start of its line, and erases that line. */
const eraseLine = "\r\u001B[K"

const eraseProgress = Effect.sync(() => {
  if (process.stderr.isTTY) process.stderr.write(eraseLine)
})

/** Returns a function that shows the progress on standard error, if that is a terminal. */
const makeProgress = (runs: number, elapsedMillis: () => number) => {
  let lastShownMillis = Number.NEGATIVE_INFINITY
  return (progress: RaftTest.Summary): void => {
    const nowMillis = elapsedMillis()
    if (!process.stderr.isTTY || nowMillis - lastShownMillis < progressEveryMillis) return
    lastShownMillis = nowMillis
    process.stderr.write(`${eraseLine}${SimOutput.progressLine(progress, { runs, realMillis: nowMillis })}`)
  }
}

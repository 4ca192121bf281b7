/**
 * `effect-raft chaos` starts a temporary cluster on this host, injects faults while clients use its key-value
 * store, and checks that the clients' _history_, the record of their calls and results, is linearizable.
 *
 * This file has the flags and the outline. `ChaosRun` runs the cluster, and `Report` checks the history. If
 * the run fails, the temporary directory with the nodes' logs is kept.
 */
import * as Linearizability from "@effect-raft/testing/Linearizability"
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import * as FileSystem from "effect/FileSystem"
import * as Option from "effect/Option"
import * as Random from "effect/Random"
import * as Command from "effect/cli/Command"
import * as Flag from "effect/cli/Flag"
import * as Apis from "../chaos/Apis.ts"
import * as ChaosRun from "../chaos/ChaosRun.ts"
import * as Faults from "../chaos/Faults.ts"
import * as Report from "../chaos/Report.ts"
import { fail } from "../ExitCode.ts"
import * as Flags from "../flags/Flags.ts"
import * as ClusterPlan from "../cluster/ClusterPlan.ts"
import * as Ports from "../cluster/Ports.ts"

/**
 * Parses `--faults`. The result is in the order of `Faults.names`, whatever order the user gave. The message
 * of the error says what was expected, because the flag parser puts it into a sentence of its own.
 */
const parseFaults = (text: string): ReadonlyArray<Faults.Name> => {
  const names = new Set(text.split(",").map((name) => name.trim()))
  const known = Faults.names.filter((name) => names.has(name))
  if (known.length === names.size) return known
  throw new Error(`fault names, separated by commas: ${Faults.names.join(", ")}`)
}

const flags = {
  duration: Flags.duration("duration").pipe(
    Flag.withDescription("How long to inject faults, such as 60s or 10m; 60s by default"),
    Flag.withDefault(60_000)
  ),
  faults: Flag.String("faults").pipe(
    Flag.withMetavar("NAME[,NAME]"),
    Flag.withDescription(
      `The faults, separated by commas; all by default. ${Faults.names.map((name) => `${name}: ${Faults.faults[name].help}`).join("; ")}`
    ),
    Flag.mapTryCatch(parseFaults, (error) => (error as Error).message),
    Flag.withDefault(Faults.names)
  ),
  nodes: Flags.intAtLeast("nodes", 3).pipe(
    Flag.withMetavar("COUNT"),
    Flag.withDescription(`The number of nodes, 3 to ${ClusterPlan.maxNodes}; 5 by default`),
    Flag.filter(
      (count) => count <= ClusterPlan.maxNodes,
      () => `at most ${ClusterPlan.maxNodes} nodes`
    ),
    Flag.withDefault(5)
  ),
  api: Flag.Literals("api", Apis.names).pipe(
    Flag.withDescription("The API that the clients use; native by default"),
    Flag.withDefault("native" as const)
  ),
  seed: Flags.intAtLeast("seed", 0).pipe(
    Flag.withDescription(
      "Determines the order of the faults, the nodes they hit and what the clients do; random by default. Timing still varies from run to run"
    ),
    Flag.optional
  ),
  json: Flags.json("Print only the result, as JSON")
}

export const chaos = Command.make(
  "chaos",
  flags,
  Effect.fnUntraced(function* ({ api, duration, faults, json, nodes, seed: givenSeed }) {
    const seed = Option.isSome(givenSeed) ? givenSeed.value : yield* Random.nextIntBetween(1, 1_000_000)
    const directory = yield* ClusterPlan.temporaryDirectory
    const plan = yield* ClusterPlan.claim({ directory, nodes }, (nodeCount) =>
      Ports.reserve((base) => ClusterPlan.portsFrom(base, nodeCount))
    )

    if (!json) yield* Console.log(`${nodes} nodes, seed ${seed}, faults: ${faults.join(", ")}`)
    const run = yield* ChaosRun.run({
      api,
      plan,
      seed,
      faults,
      durationMillis: duration,
      isQuiet: json
    }).pipe(Effect.mapError(({ message }) => fail(`${message}\nThe nodes' logs are ${directory}/*.log`)))

    const report = Report.make(run)
    yield* Console.log(json ? Report.toJson(report) : Report.describe(report))
    if (report.verdict === "linearizable") return
    // The history is either not linearizable, or too complex to decide. Save it for the user to examine.
    yield* saveHistory(`${directory}/history.ndjson`, run)
    return yield* fail(
      `${Report.describeFailure(report)}\nAll client calls are in ${directory}/history.ndjson, next to the nodes' logs`
    )
  }, Effect.scoped)
).pipe(
  Command.withDescription(
    "Start a cluster on this host, kill, pause and stop its nodes while clients read and write, and check that the results are " +
      "linearizable. It uses free ports and a temporary directory, and touches no other cluster. Exit codes: 0 linearizable; 1 not " +
      "linearizable, or the cluster did not recover; 2 wrong usage."
  ),
  Command.withShortDescription("Break a cluster, and check what its clients see"),
  Command.withExamples([
    {
      command: "effect-raft chaos --duration 10m --faults kill,pause",
      description: "Only two kinds of faults, for ten minutes"
    }
  ])
)

const saveHistory = (file: string, { history }: Report.Run) =>
  Effect.gen(function* () {
    const fs = yield* FileSystem.FileSystem
    yield* fs.writeFileString(file, yield* Linearizability.encodeKvHistory(history))
  }).pipe(Effect.mapError((error) => fail(`cannot write ${file}: ${error.message}`)))

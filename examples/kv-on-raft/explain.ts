/** Replays a failing seed, and prints the trace lines that contain TEXT: `node explain.ts SEED TEXT`. */
import { RaftTest } from "@effect-raft/testing"
import { Console, Effect } from "effect"
import { simulate } from "./Simulation.ts"

const [seed = "1", text = ""] = process.argv.slice(2)

await simulate({ seed: Number(seed), runs: 1 }).pipe(
  Effect.andThen(Console.log(`Seed ${seed} passes`)),
  Effect.catchDefect((error) =>
    error instanceof RaftTest.SimulationFailed
      ? Console.log(error.report.trace.filter((line) => line.includes(text)).join("\n"))
      : Effect.die(error)
  ),
  Effect.runPromise
)

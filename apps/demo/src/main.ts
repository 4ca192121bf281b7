/** `pnpm demo`: reads the input, chooses a layer for the cluster, and tells the story. */
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import * as NodeServices from "@effect/platform-node/NodeServices"
import { Console, Effect, References } from "effect"
import { CliConfig, CliError, Command, Flag, GlobalFlag } from "effect/cli"
import * as Input from "./Input.ts"
import * as MemoryCluster from "./MemoryCluster.ts"
import * as Story from "./Story.ts"
import * as TcpCluster from "./TcpCluster.ts"

const transport = Flag.Literals("transport", ["tcp", "memory"]).pipe(
  Flag.withDescription("tcp: three processes with files, and kill -9. memory: all in one process"),
  Flag.withDefault("tcp")
)

const demo = Command.make("demo", { transport }, ({ transport }) =>
  Effect.gen(function* () {
    const entries = yield* Input.read
    yield* Effect.provide(Story.tell(entries), transport === "tcp" ? TcpCluster.layer : MemoryCluster.layer)
    yield* Console.log("\nall checks passed")
    yield* Console.log(
      "For a cluster with a dashboard, which you can break yourself: npx -y pnpm@12 effect-raft up"
    )
  })
).pipe(
  Command.withDescription(
    "Start three nodes, write the key=value lines from standard input (or a built-in list), kill the leader, " +
      "restart it, and check that no write is lost. Exit codes: 0 all checks passed; 1 a check failed; 2 wrong usage."
  )
)

const exitWith = (code: number) => Effect.sync(() => void (process.exitCode = code))

// Ctrl-C and SIGTERM interrupt the story, whose Scopes then end the nodes and remove their files.
// A closed terminal, Ctrl-\ and a reader that has gone (`| head -1`) would end the process without that cleanup.
for (const signal of ["SIGHUP", "SIGQUIT"]) process.on(signal, () => process.emit("SIGTERM"))
process.stdout.on("error", ({ code, message }: NodeJS.ErrnoException) => {
  if (code !== "EPIPE") process.stderr.write(`demo: Standard output cannot be written: ${message}\n`)
  process.emit("SIGTERM")
})

Command.run(demo, { version: "0.0.0" }).pipe(
  Effect.catch((error) =>
    // The parser has already printed its own errors.
    CliError.isCliError(error)
      ? exitWith(2)
      : Effect.andThen(
          Console.error(`demo: ${error.message}`),
          exitWith(error._tag === "InvalidInput" ? 2 : 1)
        )
  ),
  Effect.provideService(References.MinimumLogLevel, "Error"),
  Effect.provide([NodeServices.layer, CliConfig.layer({ builtIns: [GlobalFlag.Help] })]),
  NodeRuntime.runMain
)

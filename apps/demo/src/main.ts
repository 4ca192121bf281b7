/** `pnpm demo`: reads the input, chooses a layer for the cluster, and tells the story. */
import { Console, Effect } from "effect"
import { Command, Flag } from "effect/cli"
import * as MemoryCluster from "./MemoryCluster.ts"
import * as Story from "./Story.ts"
import * as TcpCluster from "./TcpCluster.ts"
import * as Input from "./terminal/Input.ts"
import * as Process from "./terminal/Process.ts"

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
      "To break a cluster yourself and watch it on a dashboard: npx -y pnpm@12 effect-raft up"
    )
  })
).pipe(
  Command.withDescription(
    "Start three nodes, write the key=value lines from standard input (or a built-in list), kill the leader, " +
      "restart it, and check that no write is lost. Exit codes: 0 all checks passed; 1 a check failed, or the cluster could not start; 2 invalid usage; 130 interrupted."
  )
)

Process.runMain(Command.run(demo, { version: "0.0.0" }))

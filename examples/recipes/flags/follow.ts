/** Follows the flags from another process: `node follow.ts 127.0.0.1:7011 127.0.0.1:7012`. */
import { Console, Effect, Schedule, Stream } from "effect"
import { NodeRaft } from "@effect-raft/node"
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import { Flags } from "./Flags.ts"

const follow = Effect.gen(function* () {
  const flags = yield* Flags
  // A real program applies the new flags here.
  yield* Stream.runForEach(flags.All.changes(), (all) => Console.log(`the flags are ${JSON.stringify(all)}`))
})

// If the stream fails, for example while the cluster is down, log the error and subscribe again.
const program = follow.pipe(Effect.tapError(Effect.logWarning), Effect.retry(Schedule.spaced("1 second")))

const client = NodeRaft.layerClient(Flags, { endpoints: process.argv.slice(2) })
NodeRuntime.runMain(Effect.provide(program, client))

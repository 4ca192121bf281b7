/**
 * The command `pnpm run profile`. It starts three servers of the key-value store and a load generator, each
 * with Node's CPU profiler on, and runs one load through the native client. Then it prints where the leader,
 * one follower and the client have spent their CPU time, in microseconds per operation.
 *
 * The data and the profiles are in a temporary directory, which is deleted at the end.
 */
import * as Command from "effect/cli/Command"
import * as Flag from "effect/cli/Flag"
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import * as FileSystem from "effect/FileSystem"
import * as NodePath from "node:path"
import * as Cluster from "../cluster/Cluster.ts"
import * as RaftCluster from "../cluster/RaftCluster.ts"
import * as LoadRun from "../load/LoadRun.ts"
import { operations } from "../load/LoadSpec.ts"
import { BenchFailed } from "../Scenario.ts"
import * as Profile from "./Profile.ts"

const flags = {
  operation: Flag.Literals("operation", operations).pipe(
    Flag.withDescription("What the clients do; `put` by default"),
    Flag.withDefault("put")
  ),
  clients: Flag.Int("clients").pipe(Flag.withDescription("64 by default"), Flag.withDefault(64)),
  connections: Flag.Int("connections").pipe(
    Flag.withDescription("The connections that the clients share; 1 by default"),
    Flag.withDefault(1)
  ),
  seconds: Flag.Finite("seconds").pipe(Flag.withDescription("4 by default"), Flag.withDefault(4)),
  functions: Flag.Int("functions").pipe(
    Flag.withDescription("Show this many of the costliest functions of each process; 12 by default"),
    Flag.withDefault(12)
  ),
  directory: Flag.Directory("directory", { mustExist: true }).pipe(
    Flag.withMetavar("DIR"),
    Flag.withDescription("Lay the data here; the working directory by default"),
    Flag.withDefault(".")
  )
}

const warmUpSeconds = 4
/** The size of a value and the number of keys are the same as in `pnpm bench compare`. */
const valueBytes = 256
const keys = 1000

const profile = Command.make(
  "profile",
  flags,
  Effect.fnUntraced(function* ({ clients, connections, directory, functions, operation, seconds }) {
    const fs = yield* FileSystem.FileSystem
    const tempDirectory = yield* fs.makeTempDirectoryScoped({ directory, prefix: ".bench-" })
    // The name of a process is the id of a server, or "client" for the load generator.
    const profileDirectory = (processName: string) => NodePath.join(tempDirectory, `profile-${processName}`)
    const profilerFlags = (processName: string) => [
      "--cpu-prof",
      "--cpu-prof-dir",
      profileDirectory(processName)
    ]

    const cluster = yield* RaftCluster.make({ directory: tempDirectory, size: 3, nodeFlags: profilerFlags })
    const { addressOf, members } = cluster.native
    yield* Cluster.startAll(cluster.native)
    const leader = yield* cluster.native.leader

    // Node writes a profile when its process exits. So the load generator has a scope of its own, which ends
    // it right after the load, and the servers are stopped with a signal that lets them exit by themselves.
    const result = yield* Effect.flatMap(LoadRun.start(profilerFlags("client")), (generate) =>
      generate({
        protocol: "native",
        endpoints: [addressOf(leader)],
        operation,
        clients,
        connections,
        valueBytes,
        keys,
        seconds,
        warmUpSeconds
      })
    ).pipe(Effect.scoped)
    yield* Effect.forEach(members, ({ kill }) => kill("SIGTERM"), { concurrency: "unbounded" })
    yield* Console.log(
      `${operation}, ${clients} clients: ${Math.round(result.figures["perSecond"] ?? 0)} per second`
    )

    const follower = members.find((member) => member !== leader)!
    const processes = [
      { title: `leader ${leader.id}`, name: leader.id },
      { title: `follower ${follower.id}`, name: follower.id },
      { title: "client", name: "client" }
    ]
    const formatPerOperation = (micros: number) => (micros / result.operations).toFixed(2)
    const formatRow = (label: string, micros: number) => `${formatPerOperation(micros).padStart(7)}  ${label}`
    for (const { name, title } of processes) {
      // The processes were stopped right after the load, so their last seconds are about the measured ones.
      const breakdown = Profile.breakDown(yield* readProfile(profileDirectory(name)), seconds * 1_000_000)
      yield* Console.log(`\n${title}: ${formatPerOperation(breakdown.busyMicros)} µs per operation`)
      for (const [part, micros] of breakdown.parts) yield* Console.log(formatRow(part, micros))
      for (const [functionLabel, micros] of breakdown.functions.slice(0, functions)) {
        yield* Console.log(`        ${formatRow(functionLabel, micros)}`)
      }
    }
  }, Effect.scoped)
).pipe(
  Command.withDescription(
    "Profile three servers and a native client under load, and show where the CPU time of an operation goes. " +
      "The profiler itself makes everything slower; the parts are to be compared with each other."
  )
)

/** Reads the profile in `directory`. Node chooses the name of the file. */
const readProfile = Effect.fnUntraced(function* (directory: string) {
  const fs = yield* FileSystem.FileSystem
  const [name] = yield* fs.readDirectory(directory)
  if (name === undefined) return yield* new BenchFailed({ message: `No profile was written to ${directory}` })
  return yield* Profile.decode(yield* fs.readFileString(NodePath.join(directory, name)))
})

/** Runs the command. `args` are the arguments after the command's name. */
export const run = (args: ReadonlyArray<string>) => Command.runWith(profile, { version: "0.0.0" })(args)

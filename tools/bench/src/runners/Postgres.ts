/**
 * A PostgreSQL server from Debian's package with its defaults, on the loopback interface, with a new data directory. PostgreSQL refuses to run
 * as root; root starts it as the user of the package.
 */
import * as Effect from "effect/Effect"
import * as NodeChildProcess from "node:child_process"
import * as NodeFs from "node:fs"
import * as NodePath from "node:path"
import * as Cluster from "../cluster/Cluster.ts"
import * as Member from "../cluster/Member.ts"
import { BenchFailed } from "../Scenario.ts"
import { postgresUser } from "./RunnerSpec.ts"

const packageUser = "postgres"
const isRoot = process.getuid?.() === 0

/** The command for a binary of the package, run by an ordinary user. */
const commandOf = (program: string, args: ReadonlyArray<string>): readonly [string, ...Array<string>] =>
  isRoot
    ? ["setpriv", `--reuid=${packageUser}`, `--regid=${packageUser}`, "--clear-groups", program, ...args]
    : [program, ...args]

const run = ([command, ...args]: readonly [string, ...Array<string>]) =>
  Effect.callback<void, BenchFailed>((resume) => {
    NodeChildProcess.execFile(command, args, (error, _, stderr) =>
      resume(
        error === null
          ? Effect.void
          : Effect.fail(new BenchFailed({ message: `${command} failed: ${stderr.trim() || error.message}` }))
      )
    )
  })

/** Starts the server. It is stopped with the scope. */
export const start = Effect.fnUntraced(function* (directory: string) {
  const programs = NodeFs.globSync("/usr/lib/postgresql/*/bin").toSorted().at(-1)
  if (programs === undefined) {
    return yield* new BenchFailed({
      message:
        "There is no PostgreSQL to be measured against: install Debian's package, apt-get install postgresql"
    })
  }
  const data = NodePath.join(directory, "postgres")
  NodeFs.mkdirSync(data)
  if (isRoot) {
    yield* run(["chown", packageUser, data])
    // The server's user has to reach it, and the temporary directory above is only for root.
    NodeFs.chmodSync(NodePath.dirname(directory), 0o711)
  }
  const initialize = ["--pgdata", data, "--username", postgresUser, "--auth", "trust", "--encoding", "UTF8"]
  yield* run(commandOf(NodePath.join(programs, "initdb"), initialize))
  const [port] = yield* Cluster.freePorts(1)
  const [command, ...args] = commandOf(NodePath.join(programs, "postgres"), [
    ...["-D", data, "-k", "", "-p", String(port)],
    ...["-c", "listen_addresses=127.0.0.1"]
  ])
  const server = yield* Member.make({
    id: "postgres",
    command,
    args,
    logFile: NodePath.join(directory, "postgres.log"),
    clientAddress: `127.0.0.1:${port}`,
    hasProbe: false
  })
  // Without an orderly stop its shared memory would remain.
  yield* Effect.addFinalizer(() => server.kill("SIGINT"))
  yield* server.start
  return { port: port!, pid: server.pid }
})

/**
 * Runs the database that the PostgreSQL benchmark compares us with: a primary and two standbys on this host.
 *
 * To make the comparison fair, a commit waits for the fsync of the primary and of one standby, just as ours
 * waits for two of three nodes. All other settings that affect performance are PostgreSQL's defaults.
 */
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import * as NodeChildProcess from "node:child_process"
import * as NodeFs from "node:fs"
import * as NodeOs from "node:os"
import * as NodePath from "node:path"
import * as Cluster from "../cluster/Cluster.ts"
import * as Member from "../cluster/Member.ts"
import * as ProcessUsage from "../cluster/ProcessUsage.ts"
import { BenchFailed } from "../Scenario.ts"
import * as Waiting from "../Waiting.ts"

const isRoot = process.getuid?.() === 0

/** PostgreSQL refuses to run as root. So if we are root, its programs run as the user `nobody`. */
const user = isRoot ? { uid: 65_534, gid: 65_534 } : undefined

/** Where .ci/install-clients puts PostgreSQL. */
const installDirectory = NodePath.join(
  isRoot ? "/var/cache" : NodePath.join(NodeOs.homedir(), ".cache"),
  "effect-raft-clients/bin"
)

/**
 * Finds the directory with `postgres`, `initdb` and the other programs. `installDirectory` is searched before
 * the PATH, because it has the version for which we publish results. The `postgres` that we find may be a
 * symbolic link, and then the other programs are next to its target.
 */
const findProgramDirectory = (): string => {
  const server = [installDirectory, ...(process.env["PATH"] ?? "").split(NodePath.delimiter)]
    .map((directory) => NodePath.join(directory, "postgres"))
    .find(NodeFs.existsSync)
  return server === undefined ? installDirectory : NodePath.dirname(NodeFs.realpathSync(server))
}

const programDirectory = findProgramDirectory()

/**
 * Runs one of PostgreSQL's programs, and returns its output. It is uninterruptible, because an abandoned
 * program would keep running, and could create files after the benchmark has deleted its directory.
 */
const runProgram = (program: string, args: ReadonlyArray<string>) =>
  Effect.callback<string, BenchFailed>((resume) => {
    NodeChildProcess.execFile(
      NodePath.join(programDirectory, program),
      args,
      { ...user, cwd: "/", timeout: 120_000 },
      (error, stdout, stderr) => {
        if (error === null) return resume(Effect.succeed(stdout.trim()))
        const hint =
          isRoot && stderr.includes("Permission denied")
            ? "Name a --directory that the user nobody may enter"
            : ""
        resume(
          Effect.fail(new BenchFailed({ message: `${program} failed: ${stderr || error.message}${hint}` }))
        )
      }
    )
  }).pipe(Effect.uninterruptible)

/**
 * Prepares a server with an empty data directory, `data`, which the caller must fill before it starts the
 * server. The server's `start` waits until it accepts sessions.
 */
const makeServer = Effect.fnUntraced(function* (directory: string, id: string, port: number) {
  const data = NodePath.join(directory, id)
  NodeFs.mkdirSync(data, { mode: 0o700 })
  if (user !== undefined) NodeFs.chownSync(data, user.uid, user.gid)
  const member = yield* Member.make({
    id,
    user,
    command: NodePath.join(programDirectory, "postgres"),
    args: [
      "-D",
      data,
      `--port=${port}`,
      `--cluster_name=${id}`,
      "--listen_addresses=127.0.0.1",
      "--unix_socket_directories=",
      "--synchronous_standby_names=ANY 1 (standby1, standby2)"
    ],
    logFile: `${data}.log`,
    clientAddress: `127.0.0.1:${port}`,
    hasProbe: false
  })
  // `Member` ends its process with SIGKILL, which would leave PostgreSQL's child processes and shared memory
  // behind. This finalizer runs first, and SIGQUIT makes the server clean them up and exit at once.
  yield* Effect.addFinalizer(() => member.kill("SIGQUIT"))
  // `member.start` only waits until the server listens, which it does before it accepts sessions. So we also
  // wait, as pg_ctl does, until the status line in its pid file says "ready".
  const isReady = Effect.sync(() =>
    /^ready/m.test(NodeFs.readFileSync(NodePath.join(data, "postmaster.pid"), "utf8"))
  )
  return {
    ...member,
    data,
    start: Effect.andThen(member.start, Waiting.until(`PostgreSQL's ${id}`, isReady))
  }
})

/**
 * Creates and starts the three servers in `directory`, which must be an absolute path. They stop when the
 * scope closes. Fails if PostgreSQL is not installed.
 */
export const start = Effect.fnUntraced(function* (directory: string) {
  if (!NodeFs.existsSync(NodePath.join(programDirectory, "postgres"))) {
    return yield* new BenchFailed({
      message:
        "Found no postgres on the PATH. On Debian, run .ci/install-clients. Or measure without PostgreSQL: --only live"
    })
  }
  yield* Console.error(`Found ${yield* runProgram("postgres", ["--version"])}`)
  // The user `nobody` must be able to reach the data directories.
  if (user !== undefined) NodeFs.chmodSync(directory, 0o711)
  const ports = yield* Cluster.reservePorts(3)
  const url = `postgres://bench@127.0.0.1:${ports[0]}/postgres`
  const execute = (statements: string) =>
    runProgram("psql", ["--no-psqlrc", "--tuples-only", "--command", statements, url])

  const primary = yield* makeServer(directory, "primary", ports[0]!)
  yield* runProgram("initdb", [
    primary.data,
    "--username=bench",
    "--auth=trust",
    "--encoding=UTF8",
    "--no-locale",
    "--no-sync"
  ])
  yield* primary.start

  // Each standby begins as a copy of the running primary.
  const servers = [primary]
  for (const number of [1, 2]) {
    const standby = yield* makeServer(directory, `standby${number}`, ports[number]!)
    yield* runProgram("pg_basebackup", [
      `--pgdata=${standby.data}`,
      `--dbname=${url}`,
      "--write-recovery-conf",
      "--checkpoint=fast",
      "--no-sync"
    ])
    yield* standby.start
    servers.push(standby)
  }
  const countSyncStandbys = execute("SELECT count(*) FROM pg_stat_replication WHERE sync_state = 'quorum'")
  yield* Waiting.until(
    "both standbys",
    Effect.map(countSyncStandbys, (count) => count === "2")
  )

  return {
    /** The connection URL of the primary. */
    url,
    /** Runs SQL on the primary, and returns what psql prints. */
    execute,
    /** Starts the servers again after `stop`. */
    start: Effect.forEach(servers, (server) => server.start, { concurrency: "unbounded", discard: true }),
    /**
     * Shuts the servers down cleanly. The primary stops first, so that the standbys get its last checkpoint.
     */
    stop: Effect.forEach(servers, (server) => server.kill("SIGINT"), { discard: true }),
    /** The ids of the servers' processes, including the child processes in which PostgreSQL does its work. */
    pids: () => {
      const parents = servers.map((server) => server.pid())
      return [...parents, ...ProcessUsage.findChildren(parents)]
    }
  }
})

/**
 * A PostgreSQL primary with two standbys. A commit waits for the fsync of the primary and of one standby, as
 * ours waits for two of three nodes. The other settings are PostgreSQL's defaults.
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
import * as Waiting from "./Waiting.ts"

const isRoot = process.getuid?.() === 0

/** PostgreSQL refuses to run as root, so root runs it as nobody. */
const user = isRoot ? { uid: 65_534, gid: 65_534 } : undefined

/** Where .ci/install-clients puts PostgreSQL. */
const installed = NodePath.join(
  isRoot ? "/var/cache" : NodePath.join(NodeOs.homedir(), ".cache"),
  "effect-raft-clients/bin"
)

/**
 * The installed server comes first, because it has the version that we publish. Its other programs are beside
 * the target of its link.
 */
const findBinaries = (): string => {
  const server = [installed, ...(process.env["PATH"] ?? "").split(NodePath.delimiter)]
    .map((directory) => NodePath.join(directory, "postgres"))
    .find(NodeFs.existsSync)
  return server === undefined ? installed : NodePath.dirname(NodeFs.realpathSync(server))
}

const binaries = findBinaries()

/**
 * Returns the output of one of PostgreSQL's programs. It is not interrupted, so that it leaves no files after
 * the cleanup.
 */
const run = (program: string, args: ReadonlyArray<string>) =>
  Effect.callback<string, BenchFailed>((resume) => {
    NodeChildProcess.execFile(
      NodePath.join(binaries, program),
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

const makeServer = Effect.fnUntraced(function* (directory: string, id: string, port: number) {
  const data = NodePath.join(directory, id)
  NodeFs.mkdirSync(data, { mode: 0o700 })
  if (user !== undefined) NodeFs.chownSync(data, user.uid, user.gid)
  const member = yield* Member.make({
    id,
    user,
    command: NodePath.join(binaries, "postgres"),
    args: [
      ...["-D", data],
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
  // After the SIGKILL of `Member`, the backends and the shared memory would stay behind.
  yield* Effect.addFinalizer(() => member.kill("SIGQUIT"))
  // A server listens before it accepts sessions. pg_ctl waits for the same line.
  const isReady = Effect.sync(() =>
    /^ready/m.test(NodeFs.readFileSync(NodePath.join(data, "postmaster.pid"), "utf8"))
  )
  return {
    ...member,
    data,
    start: Effect.andThen(member.start, Waiting.until(`PostgreSQL's ${id}`, isReady))
  }
})

/** Creates and starts the three servers in `directory`, an absolute path. They end with the scope. */
export const start = Effect.fnUntraced(function* (directory: string) {
  if (!NodeFs.existsSync(NodePath.join(binaries, "postgres"))) {
    return yield* new BenchFailed({
      message:
        "Found no postgres on the PATH. On Debian, run .ci/install-clients. Or measure without PostgreSQL: --only live"
    })
  }
  yield* Console.error(`Found ${yield* run("postgres", ["--version"])}`)
  if (user !== undefined) NodeFs.chmodSync(directory, 0o711)
  const ports = yield* Cluster.reservePorts(3)
  const url = `postgres://bench@127.0.0.1:${ports[0]}/postgres`
  const execute = (statements: string) =>
    run("psql", ["--no-psqlrc", "--tuples-only", "--command", statements, url])

  const primary = yield* makeServer(directory, "primary", ports[0]!)
  yield* run("initdb", [
    primary.data,
    "--username=bench",
    "--auth=trust",
    "--encoding=UTF8",
    "--no-locale",
    "--no-sync"
  ])
  yield* primary.start
  const servers = [primary]
  for (const number of [1, 2]) {
    const standby = yield* makeServer(directory, `standby${number}`, ports[number]!)
    yield* run("pg_basebackup", [
      `--pgdata=${standby.data}`,
      `--dbname=${url}`,
      "--write-recovery-conf",
      "--checkpoint=fast",
      "--no-sync"
    ])
    yield* standby.start
    servers.push(standby)
  }
  const inQuorum = execute("SELECT count(*) FROM pg_stat_replication WHERE sync_state = 'quorum'")
  yield* Waiting.until(
    "both standbys",
    Effect.map(inQuorum, (count) => count === "2")
  )

  return {
    url,
    execute,
    start: Effect.forEach(servers, (server) => server.start, { concurrency: "unbounded", discard: true }),
    // The primary stops first, so that the standbys get its last checkpoint.
    stop: Effect.forEach(servers, (server) => server.kill("SIGINT"), { discard: true }),
    pids: () => {
      const parents = servers.map((server) => server.pid())
      return [...parents, ...ProcessUsage.findChildren(parents)]
    }
  }
})

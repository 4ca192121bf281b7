/**
 * Starts the servers for the comparison with PostgreSQL, and calls them. A _stack_ is all servers of one
 * side. It has three _apps_, which are bundled Node processes that serve the HTTP API of `Api.ts`:
 *
 * - On effect-raft's side, each app is also a Raft node (`RaftProcess.ts`), and there is no other server.
 * - On PostgreSQL's side, the apps (`PostgresProcess.ts`) use a primary with two standbys (`Database.ts`).
 *
 * All servers end with the scope in which their stack was started.
 */
import * as Effect from "effect/Effect"
import { sumAll } from "effect/Number"
import * as NodePath from "node:path"
import * as Cluster from "../cluster/Cluster.ts"
import * as Member from "../cluster/Member.ts"
import * as Program from "../cluster/Program.ts"
import * as PlainHttp from "../load/PlainHttp.ts"
import { BenchFailed } from "../Scenario.ts"
import type * as Api from "./Api.ts"
import * as Database from "./Database.ts"
import * as Tables from "./Tables.ts"
import * as Waiting from "../Waiting.ts"

export interface App extends Member.Member {
  /**
   * Sends a POST if there is a payload, and otherwise a GET. Returns the parsed JSON of the response, and
   * fails unless its status is 200.
   */
  readonly call: (
    path: string,
    payload?: object,
    headers?: Api.KeyHeaders
  ) => Effect.Effect<unknown, BenchFailed>
}

export interface Stack {
  readonly name: string
  readonly sizes: Tables.Sizes
  readonly apps: ReadonlyArray<App>
  /** The ids of all processes whose CPU time counts for this side. They change with a restart. */
  readonly pids: () => ReadonlyArray<number>
  /** Stops all servers cleanly. */
  readonly stop: Effect.Effect<void>
  /** Starts the servers again after `stop`, with the data that they had. */
  readonly start: Effect.Effect<void, BenchFailed>
  /**
   * The transfers, orders and signups that were sent so far. `Operations.ts` counts them, and its audit
   * compares them with the tables. A write that has failed may still have taken effect.
   */
  readonly writes: { acknowledged: number; failed: number }
}

/** Bundles the program `name` of this folder into `directory`. Returns the file to run. */
export const bundle = (directory: string, name: string) =>
  Program.bundleApp(NodePath.join(import.meta.dirname, `${name}.ts`), directory)

/** Prepares an app that will listen on `port`, and an HTTP client for it. It doesn't start the process. */
const makeApp = Effect.fnUntraced(function* (
  directory: string,
  port: number,
  options: Pick<Member.MemberOptions, "args" | "env" | "id">
) {
  const member = yield* Member.make({
    id: options.id,
    // The apps of both sides get the heap size and the variables of the template's `Dockerfile`. They fill
    // the compile cache at their first stop.
    args: ["--initial-old-space-size=128", ...options.args],
    env: {
      MALLOC_ARENA_MAX: "1",
      NODE_COMPILE_CACHE: NodePath.join(directory, "compile-cache"),
      ...options.env
    },
    command: process.execPath,
    logFile: NodePath.join(directory, `${options.id}.log`),
    clientAddress: `127.0.0.1:${port}`,
    // An app answers its probes over HTTP, so it needs no IPC channel.
    hasProbe: false
  })
  const send = yield* PlainHttp.connect(member.clientAddress, { "content-type": "application/json" })
  const call: App["call"] = (path, payload, headers) => {
    const response =
      payload === undefined ? send("GET", path) : send("POST", path, JSON.stringify(payload), headers)
    // `send` returns `undefined` for a 404, and fails by itself for the other errors.
    return Effect.flatMap(response, (body) =>
      body === undefined
        ? Effect.fail(new BenchFailed({ message: `${path}: status 404` }))
        : Effect.succeed<unknown>(JSON.parse(body))
    )
  }
  return { ...member, call }
})

const startApps = (apps: ReadonlyArray<App>) =>
  Effect.forEach(apps, (app) => app.start, { concurrency: "unbounded", discard: true })

const stopApps = (apps: ReadonlyArray<App>) =>
  Effect.forEach(apps, (app) => app.kill("SIGTERM"), { concurrency: "unbounded", discard: true })

/** Reads a _probe_: a number that an app reports about itself, such as its Raft term. */
export const probe = (app: App, name: Api.Probe) =>
  Waiting.limit(`${name} of ${app.id}`, Effect.map(app.call(`/probe/${name}`), Number))

/** Reads a probe of each app, and returns the sum. */
export const sumProbes = ({ apps }: Pick<Stack, "apps">, name: Api.Probe) =>
  Effect.map(
    Effect.forEach(apps, (app) => probe(app, name)),
    sumAll
  )

/** Spreads requests or clients over the apps: consecutive values of `turn` select them round robin. */
export const appForTurn = ({ apps }: Pick<Stack, "apps">, turn: number): App => apps[turn % apps.length]!

/** Waits until each app answers a linearizable read. */
export const awaitReady = ({ apps }: Stack) =>
  Effect.forEach(
    apps,
    (app) => Waiting.until(`a read at ${app.id}`, Effect.isSuccess(app.call("/bench/Accounts?from=0"))),
    { discard: true }
  )

/**
 * Starts three Raft nodes with the default settings, which run the program `name` of this folder.
 */
export const startRaftApps = Effect.fnUntraced(function* (directory: string, name: string) {
  const program = yield* bundle(directory, name)
  const ports = yield* Cluster.reservePorts(9)
  const httpPorts = ports.slice(0, 3)
  const peerPorts = ports.slice(3, 6)
  // Only `WorkflowsProcess.ts` has a runner. The other programs ignore this argument.
  const runnerPorts = ports.slice(6)
  const ids = ["n1", "n2", "n3"]
  const members = Object.fromEntries(ids.map((id, index) => [id, `127.0.0.1:${peerPorts[index]}`]))
  const apps = yield* Effect.forEach(ids, (id, index) => {
    const port = httpPorts[index]!
    const options = JSON.stringify({ nodeId: id, members, directory: NodePath.join(directory, id) })
    // The probe `heapBytes` forces a garbage collection, for which it needs `--expose-gc`.
    const args = ["--expose-gc", program, `${port}`, options, `${runnerPorts[index]}`]
    return makeApp(directory, port, { id, args })
  })
  yield* startApps(apps)
  return apps
})

/** Starts three apps that run the file `program`, and use the database at `url`. */
export const startPostgresApps = Effect.fnUntraced(function* (
  directory: string,
  program: string,
  url: string
) {
  const ports = yield* Cluster.reservePorts(3)
  const apps = yield* Effect.forEach(ports, (port, index) =>
    makeApp(directory, port, {
      id: `app${index + 1}`,
      args: [program, `${port}`, url],
      // Without this, graphile-worker logs a line for each job.
      env: { NO_LOG_SUCCESS: "1" }
    })
  )
  // The first app starts alone, because it creates the tables of the job queue, or those of DBOS.
  yield* startApps(apps.slice(0, 1))
  yield* startApps(apps.slice(1))
  return apps
})

/** Starts effect-raft's side: three nodes, which then get the initial rows. */
export const startOurs = Effect.fnUntraced(function* (directory: string, sizes: Tables.Sizes) {
  const apps = yield* startRaftApps(directory, "RaftProcess")
  const stack: Stack = {
    name: "effect-raft",
    sizes,
    apps,
    pids: () => apps.map((app) => app.pid()),
    start: startApps(apps),
    stop: stopApps(apps),
    writes: { acknowledged: 0, failed: 0 }
  }
  yield* awaitReady(stack)
  for (const statement of Tables.makeSeeds(sizes))
    yield* appForTurn(stack, 0).call("/bench/Seed", { statement })
  return stack
})

/** Starts PostgreSQL's side: the database with the initial rows, and then three apps that use its primary. */
export const startPostgres = Effect.fnUntraced(function* (directory: string, sizes: Tables.Sizes) {
  const database = yield* Database.start(directory)
  const setup = [
    Tables.create("postgres"),
    Tables.createKeyTable,
    Tables.createStoredFunctions,
    ...Tables.makeSeeds(sizes)
  ]
  yield* database.execute(setup.join(";"))
  yield* database.execute("VACUUM ANALYZE")

  const program = yield* bundle(directory, "PostgresProcess")
  const apps = yield* startPostgresApps(directory, program, database.url)
  const stack: Stack = {
    name: "PostgreSQL",
    sizes,
    apps,
    pids: () => [...apps.map((app) => app.pid()), ...database.pids()],
    start: Effect.andThen(database.start, startApps(apps)),
    stop: Effect.andThen(stopApps(apps), database.stop),
    writes: { acknowledged: 0, failed: 0 }
  }
  return stack
})

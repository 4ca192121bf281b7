/**
 * All servers of one side: three bundled Node processes that serve `Api.ts`, and on PostgreSQL's side the
 * database.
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
import * as Waiting from "./Waiting.ts"

export interface App extends Member.Member {
  /** A POST if there is a payload, and otherwise a GET. Returns the JSON of a response with status 200. */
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
  readonly pids: () => ReadonlyArray<number>
  /** Stops all servers cleanly. */
  readonly stop: Effect.Effect<void>
  readonly start: Effect.Effect<void, BenchFailed>
  /** The transfers, orders and signups so far. One that has failed may have taken effect. */
  readonly writes: { acknowledged: number; failed: number }
}

const bundle = (directory: string, name: string) =>
  Program.bundleApp(NodePath.join(import.meta.dirname, `${name}.ts`), directory)

const makeApp = Effect.fnUntraced(function* (
  directory: string,
  port: number,
  options: Pick<Member.MemberOptions, "args" | "env" | "id">
) {
  const member = yield* Member.make({
    ...options,
    command: process.execPath,
    logFile: NodePath.join(directory, `${options.id}.log`),
    clientAddress: `127.0.0.1:${port}`,
    hasProbe: false
  })
  const send = yield* PlainHttp.connect(member.clientAddress, { "content-type": "application/json" })
  const call: App["call"] = (path, payload, headers) =>
    Effect.flatMap(
      payload === undefined ? send("GET", path) : send("POST", path, JSON.stringify(payload), headers),
      (body) =>
        body === undefined
          ? Effect.fail(new BenchFailed({ message: `${path}: status 404` }))
          : Effect.succeed<unknown>(JSON.parse(body))
    )
  return { ...member, call }
})

const startApps = (apps: ReadonlyArray<App>) =>
  Effect.forEach(apps, (app) => app.start, { concurrency: "unbounded", discard: true })

const stopApps = (apps: ReadonlyArray<App>) =>
  Effect.forEach(apps, (app) => app.kill("SIGTERM"), { concurrency: "unbounded", discard: true })

export const probe = (app: App, name: Api.Probe) =>
  Waiting.limit(`${name} of ${app.id}`, Effect.map(app.call(`/probe/${name}`), Number))

/** The sum of a figure over the three processes. */
export const probeAll = ({ apps }: Stack, name: Api.Probe) =>
  Effect.map(
    Effect.forEach(apps, (app) => probe(app, name)),
    sumAll
  )

/** The three processes take turns. */
export const appOf = ({ apps }: Stack, turn: number): App => apps[turn % apps.length]!

/** Waits until each process answers a linearizable read. */
export const awaitReady = ({ apps }: Stack) =>
  Effect.forEach(
    apps,
    (app) => Waiting.until(`a read at ${app.id}`, Effect.isSuccess(app.call("/bench/Accounts?from=0"))),
    { discard: true }
  )

/** Three nodes with the default settings and the initial rows. */
export const startOurs = Effect.fnUntraced(function* (directory: string, sizes: Tables.Sizes) {
  const program = yield* bundle(directory, "RaftProcess")
  const ports = yield* Cluster.reservePorts(6)
  const ids = ["n1", "n2", "n3"]
  const members = Object.fromEntries(ids.map((id, at) => [id, `127.0.0.1:${ports[3 + at]}`]))
  const apps = yield* Effect.forEach(ids, (id, at) => {
    const options = JSON.stringify({ nodeId: id, members, directory: NodePath.join(directory, id) })
    return makeApp(directory, ports[at]!, { id, args: ["--expose-gc", program, `${ports[at]}`, options] })
  })
  const stack: Stack = {
    name: "effect-raft",
    sizes,
    apps,
    pids: () => apps.map((app) => app.pid()),
    start: startApps(apps),
    stop: stopApps(apps),
    writes: { acknowledged: 0, failed: 0 }
  }
  yield* stack.start
  yield* awaitReady(stack)
  for (const statement of Tables.makeSeeds(sizes)) yield* appOf(stack, 0).call("/bench/Seed", { statement })
  return stack
})

/** PostgreSQL with the initial rows, and three processes that use its primary. */
export const startPostgres = Effect.fnUntraced(function* (directory: string, sizes: Tables.Sizes) {
  const database = yield* Database.start(directory)
  yield* database.execute(
    [Tables.create("postgres"), Tables.keys, Tables.functions, ...Tables.makeSeeds(sizes)].join(";")
  )
  yield* database.execute("VACUUM ANALYZE")
  const program = yield* bundle(directory, "PostgresProcess")
  const apps = yield* Effect.forEach(yield* Cluster.reservePorts(3), (port, at) =>
    makeApp(directory, port, {
      id: `app${at + 1}`,
      args: [program, `${port}`, database.url],
      // graphile-worker would log a line for each job.
      env: { NO_LOG_SUCCESS: "1" }
    })
  )
  // The first process creates the tables of graphile-worker.
  yield* startApps(apps.slice(0, 1))
  yield* startApps(apps.slice(1))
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

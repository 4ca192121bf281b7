/** Three runners as processes, and a client of them in this process. */
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Schema from "effect/Schema"
import * as NodeFs from "node:fs"
import * as NodePath from "node:path"
import * as Cluster from "../cluster/Cluster.ts"
import * as Member from "../cluster/Member.ts"
import * as ProcessUsage from "../cluster/ProcessUsage.ts"
import * as Postgres from "./Postgres.ts"
import * as RunnerSpec from "./RunnerSpec.ts"

const program = NodePath.join(import.meta.dirname, "RunnerProcess.ts")
const numbers = [1, 2, 3]

interface Options {
  readonly directory: string
  /** The options of Node for a runner, such as `--cpu-prof`. */
  readonly nodeFlags?: ReadonlyArray<string>
}

const startRunner = Effect.fnUntraced(function* (
  id: string,
  spec: RunnerSpec.RunnerSpec,
  { directory, nodeFlags = [] }: Options
) {
  const runner = yield* Member.make({
    id,
    command: process.execPath,
    args: [...nodeFlags, program, Schema.encodeSync(RunnerSpec.SpecLine)(spec)],
    logFile: NodePath.join(directory, `${id}.log`),
    clientAddress: `127.0.0.1:${spec.port}`,
    hasProbe: false
  })
  yield* runner.start
  return runner
})

/** Each runner is a node, so there is no other process. */
export const withRaft = Effect.fnUntraced(function* (options: Options) {
  NodeFs.mkdirSync(options.directory, { recursive: true })
  const ports = yield* Cluster.freePorts(9)
  const addressOf = (at: number) => `127.0.0.1:${ports[at]}`
  const members = { n1: addressOf(0), n2: addressOf(1), n3: addressOf(2) }
  const endpoints = [addressOf(3), addressOf(4), addressOf(5)]
  const runners = yield* Effect.forEach(
    Object.keys(members),
    (nodeId, at) => {
      const directory = NodePath.join(options.directory, nodeId)
      const storage = { _tag: "Raft", nodeId, members, clients: endpoints[at]!, directory } as const
      return startRunner(nodeId, { port: ports[6 + at]!, storage }, options)
    },
    { concurrency: "unbounded" }
  )
  const services = yield* Layer.build(RunnerSpec.raftClient(endpoints))
  return { subject: "effect-raft", services, runners, pids: () => runners.map(({ pid }) => pid()) }
})

/** One server of PostgreSQL for three runners. */
export const withPostgres = Effect.fnUntraced(function* (options: Options) {
  NodeFs.mkdirSync(options.directory, { recursive: true })
  const server = yield* Postgres.start(options.directory)
  const ports = yield* Cluster.freePorts(numbers.length)
  const storage = { _tag: "Postgres", port: server.port } as const
  // One after the other: the first creates the tables.
  const runners = yield* Effect.forEach(numbers, (number, at) =>
    startRunner(`r${number}`, { port: ports[at]!, storage }, options)
  )
  const services = yield* Layer.build(RunnerSpec.postgresClient(server.port))
  const pids = () => [
    ...runners.map(({ pid }) => pid()),
    server.pid(),
    ...ProcessUsage.childrenOf(server.pid())
  ]
  return { subject: "Postgres", services, runners, pids }
})

export type RunnerCluster = Effect.Success<ReturnType<typeof withRaft>>

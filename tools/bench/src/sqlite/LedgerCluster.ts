/**
 * A cluster of three child processes that run `LedgerProcess.ts`, for the scenarios `sqlite-large` and
 * `sqlite-faults`. It has functions to start the nodes, to wait for them, and to inspect their databases.
 *
 * A node's `probe` asks its process for its current figures (see `../probe/ProbedNode.ts`). The answer is
 * empty if the process is down or doesn't reply in time.
 */
import type { InvalidOptions, RaftConfig } from "@effect-raft/core/RaftConfig"
import type { Class } from "@effect-raft/core/StateMachine"
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import type { CredentialsInvalid } from "@effect-raft/transport-tcp/Tls"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Schedule from "effect/Schedule"
import type * as Scope from "effect/Scope"
import * as NodeFs from "node:fs"
import * as NodePath from "node:path"
import type { DatabaseSync } from "node:sqlite"
import * as Cluster from "../cluster/Cluster.ts"
import * as Member from "../cluster/Member.ts"
import { BenchFailed } from "../Scenario.ts"

export interface Node extends Member.Member {
  /**
   * The N of the current database, `state.N.db`. It starts at 0, and increases when a snapshot is installed.
   */
  readonly generation: () => number
  /** The path of the current database. */
  readonly databasePath: () => string
}

/** Prepares the nodes n1, n2 and n3, without starting them. Their processes end with the scope. */
export const make = Effect.fnUntraced(function* (options: {
  readonly directory: string
  /** How many nodes create the cluster. With 2, n3 joins when the leader's process gets SIGUSR2. */
  readonly bootstrapMembers: 2 | 3
  readonly config?: RaftConfig
  readonly env?: Readonly<Record<string, string>>
}) {
  NodeFs.mkdirSync(options.directory, { recursive: true })
  const addresses = (yield* Cluster.reservePorts(6)).map((port) => `127.0.0.1:${port}`)
  const peerAddresses = addresses.slice(0, 3)
  const clientAddresses = addresses.slice(3)
  const ids = ["n1", "n2", "n3"]
  const members = Object.fromEntries(
    ids.slice(0, options.bootstrapMembers).map((id, index) => [id, peerAddresses[index]])
  )
  return yield* Effect.forEach(
    ids,
    Effect.fnUntraced(function* (nodeId, index) {
      const clients = clientAddresses[index]!
      const directory = NodePath.join(options.directory, nodeId)
      const membership = nodeId in members ? { members } : { join: true, address: peerAddresses[index] }
      const nodeOptions = { nodeId, ...membership, clients, directory, config: options.config }
      const member = yield* Member.make({
        id: nodeId,
        command: process.execPath,
        args: [
          NodePath.join(import.meta.dirname, "LedgerProcess.ts"),
          JSON.stringify(nodeOptions),
          // The address of n3, which the process adds to the cluster on SIGUSR2.
          peerAddresses[2]!
        ],
        env: { NODE_COMPILE_CACHE: NodePath.join(options.directory, "compile-cache"), ...options.env },
        logFile: `${directory}.log`,
        clientAddress: clients,
        hasProbe: true
      })
      const node: Node = {
        ...member,
        generation: () => findGeneration(directory),
        databasePath: () => NodePath.join(directory, `state.${findGeneration(directory)}.db`)
      }
      return node
    })
  )
})

/** The highest N of the files `state.N.db` in a node's directory. */
const findGeneration = (directory: string) => {
  const generationOf = (fileName: string) => Number(/^state\.(\d+)\.db$/.exec(fileName)?.[1] ?? 0)
  return Math.max(...NodeFs.readdirSync(directory).map(generationOf))
}

/** Starts the nodes concurrently, and waits until all of them listen for clients. */
export const startAll = (nodes: ReadonlyArray<Node>) =>
  Effect.forEach(nodes, ({ start }) => start, { concurrency: "unbounded" })

/** Returns a client of the state machine that calls these nodes. It is closed with the scope. */
export const connect = <Self, Name extends string, State, Command, Methods>(
  machine: Class<Self, Name, State, Command, Methods>,
  nodes: ReadonlyArray<Node>
): Effect.Effect<Methods, InvalidOptions | CredentialsInvalid, Scope.Scope> =>
  Effect.map(
    Layer.build(
      NodeRaft.layerClient(machine, { endpoints: nodes.map(({ clientAddress }) => clientAddress) })
    ),
    Context.get(machine)
  )

/** Maps a counter to a number below `limit`. The factor is a prime, so consecutive counts land far apart. */
export const scatter = (count: number, limit: number) => (count * 7919) % limit

export const fail = (message: string) => Effect.fail(new BenchFailed({ message }))

/** Polls `isDone`. If it stays false for five minutes, this fails with the ends of the nodes' logs. */
export const waitUntil = <E>(what: string, nodes: ReadonlyArray<Node>, isDone: Effect.Effect<boolean, E>) =>
  Effect.repeat(isDone, { until: (done) => done, schedule: Schedule.spaced("25 millis") }).pipe(
    Effect.timeoutOrElse({
      duration: "5 minutes",
      orElse: () => fail(`Timed out: ${what}\n${logTailsOf(nodes)}`)
    })
  )

const logTailsOf = (nodes: ReadonlyArray<Node>) =>
  nodes.map(({ id, logFile }) => `--- ${id}\n${NodeFs.readFileSync(logFile, "utf8").slice(-3000)}`).join("\n")

/**
 * Waits until `node` has applied the highest log index that any of `nodes` has applied when the wait begins.
 * Fails if its process exits in the meantime.
 */
export const awaitCaughtUp = Effect.fnUntraced(function* (node: Node, nodes: ReadonlyArray<Node>) {
  const probes = yield* Effect.forEach(nodes, ({ probe }) => probe)
  // At least 1, or the wait would end at once if no node has answered or applied anything yet.
  const index = Math.max(1, ...probes.map((figures) => figures["applied"] ?? 0))
  const isDone = Effect.map(node.probe, (figures) => (figures["applied"] ?? 0) >= index)
  yield* Effect.raceFirst(
    waitUntil(`${node.id} applies index ${index}`, nodes, isDone),
    Effect.flatMap(node.exited, (status) => fail(`${node.id} exited with ${status}\n${logTailsOf([node])}`))
  )
})

/** Calls `use` with a read-only connection to the node's database. The node may be running. */
export const readDatabase = <A>(node: Node, use: (db: DatabaseSync) => A): A => {
  const Sqlite = process.getBuiltinModule("node:sqlite")
  const db = new Sqlite.DatabaseSync(node.databasePath(), { readOnly: true, timeout: 10_000 })
  try {
    return use(db)
  } finally {
    db.close()
  }
}

/**
 * Kills the nodes, and checks their final state. Fails if a node has reported a digest that differs from
 * those of its peers, if a database is corrupt, or if the databases have different rows.
 *
 * Call it when all other writes have ended. `put` is the client's method `Put`, with which it writes a
 * marker.
 */
export const stopAndCompare = Effect.fnUntraced(function* <E>(
  nodes: ReadonlyArray<Node>,
  put: (pair: { readonly key: string; readonly value: string }) => Effect.Effect<void, E>
) {
  // A node may have applied a command without having committed its SQLite transaction yet. Once another
  // connection sees the marker, all earlier commands are in the files too, and the node can be killed.
  yield* put({ key: "end", value: "" })
  for (const node of nodes) yield* awaitCaughtUp(node, nodes)
  const hasMarker = (db: DatabaseSync) =>
    db.prepare("SELECT 1 FROM pairs WHERE key = 'end'").get() !== undefined
  yield* waitUntil(
    "all nodes commit the last command",
    nodes,
    Effect.sync(() => nodes.every((node) => readDatabase(node, hasMarker)))
  )

  for (const node of nodes) {
    const figures = yield* node.probe
    if ((figures["differences"] ?? 0) > 0) return yield* fail(`${node.id} has reported different digests`)
    yield* node.kill("SIGKILL")
  }

  for (const node of nodes) {
    const row = readDatabase(node, (db) => db.prepare("PRAGMA integrity_check").get())
    const result = String(row?.["integrity_check"])
    if (result !== "ok") return yield* fail(`integrity_check of ${node.id}: ${result}`)
  }

  const first = nodes[0]!
  for (const node of nodes.slice(1)) {
    if (!haveSameRows(node, first)) return yield* fail(`${node.id} has different rows than ${first.id}`)
  }
})

/**
 * Compares two databases in SQL, because reading 1 GB of rows into JavaScript takes several times as long.
 *
 * A natural join pairs the rows that are equal in all columns, so two tables are equal if the join has as
 * many rows as each of them. This relies on `Ledger`'s schema: each table has a primary key, and no column
 * can be NULL.
 */
const haveSameRows = (node: Node, other: Node) =>
  readDatabase(node, (db) => {
    db.prepare("ATTACH ? AS other").run(other.databasePath())
    const countRows = (from: string) => db.prepare(`SELECT count(*) AS count FROM ${from}`).get()!["count"]
    return ["entries", "accounts", "pairs"].every((table) => {
      const equalRows = countRows(`main.${table} a NATURAL JOIN other.${table} b`)
      return equalRows === countRows(`main.${table}`) && equalRows === countRows(`other.${table}`)
    })
  })

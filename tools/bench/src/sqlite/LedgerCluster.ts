/** Three processes of `LedgerProcess.ts`, and what their databases contain. */
import type { RaftConfig } from "@effect-raft/core/RaftConfig"
import type { Class } from "@effect-raft/core/StateMachine"
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Schedule from "effect/Schedule"
import * as NodeFs from "node:fs"
import * as NodePath from "node:path"
import type { DatabaseSync } from "node:sqlite"
import * as Cluster from "../cluster/Cluster.ts"
import * as Member from "../cluster/Member.ts"
import { BenchFailed } from "../Scenario.ts"

export interface Node extends Member.Member {
  /** The path of the current database. */
  readonly database: () => string
}

export const make = Effect.fnUntraced(function* (options: {
  readonly directory: string
  /** The others join when the leader gets SIGUSR2. */
  readonly bootstrapMembers: 2 | 3
  readonly config?: RaftConfig
  readonly env?: Readonly<Record<string, string>>
}) {
  NodeFs.mkdirSync(options.directory, { recursive: true })
  const addresses = (yield* Cluster.reservePorts(6)).map((port) => `127.0.0.1:${port}`)
  const ids = ["n1", "n2", "n3"]
  const members = Object.fromEntries(
    ids.slice(0, options.bootstrapMembers).map((id, at) => [id, addresses[at]])
  )
  return yield* Effect.forEach(
    ids,
    Effect.fnUntraced(function* (nodeId, at) {
      const [clients, directory] = [addresses[3 + at]!, NodePath.join(options.directory, nodeId)]
      const place = nodeId in members ? { members } : { join: true, address: addresses[at] }
      const json = JSON.stringify({ nodeId, ...place, clients, directory, config: options.config })
      const member = yield* Member.make({
        id: nodeId,
        command: process.execPath,
        // The flag is the one with which `effect-raft up` starts its nodes.
        args: [
          "--max-semi-space-size=8",
          NodePath.join(import.meta.dirname, "LedgerProcess.ts"),
          json,
          addresses[2]!
        ],
        env: { NODE_COMPILE_CACHE: NodePath.join(options.directory, "compile-cache"), ...options.env },
        logFile: `${directory}.log`,
        clientAddress: clients,
        hasProbe: true
      })
      const generations = () =>
        NodeFs.readdirSync(directory).map((name) => Number(/^state\.(\d+)\.db$/.exec(name)?.[1] ?? 0))
      const node: Node = {
        ...member,
        database: () => NodePath.join(directory, `state.${Math.max(...generations())}.db`)
      }
      return node
    })
  )
})

export const connect = <Self, Name extends string, State, Command, Methods>(
  machine: Class<Self, Name, State, Command, Methods>,
  nodes: ReadonlyArray<Node>
) =>
  Effect.map(
    Layer.build(
      NodeRaft.layerClient(machine, { endpoints: nodes.map(({ clientAddress }) => clientAddress) })
    ),
    Context.get(machine)
  )

export const fail = (message: string) => Effect.fail(new BenchFailed({ message }))

/** Fails with the ends of the nodes' logs if `isDone` stays false for five minutes. */
export const until = <E>(what: string, nodes: ReadonlyArray<Node>, isDone: Effect.Effect<boolean, E>) =>
  Effect.repeat(isDone, { until: (done) => done, schedule: Schedule.spaced("25 millis") }).pipe(
    Effect.timeoutOrElse({
      duration: "5 minutes",
      orElse: () => fail(`Timed out: ${what}\n${logsOf(nodes)}`)
    })
  )

const logsOf = (nodes: ReadonlyArray<Node>) =>
  nodes.map(({ id, logFile }) => `--- ${id}\n${NodeFs.readFileSync(logFile, "utf8").slice(-3000)}`).join("\n")

/** Waits until `node` has applied what any node has applied now. Fails if it exits. */
export const caughtUp = Effect.fnUntraced(function* (node: Node, nodes: ReadonlyArray<Node>) {
  const all = yield* Effect.forEach(nodes, ({ probe }) => probe)
  const index = Math.max(1, ...all.map((figures) => figures["applied"] ?? 0))
  const isDone = Effect.map(node.probe, (figures) => (figures["applied"] ?? 0) >= index)
  yield* Effect.raceFirst(
    until(`${node.id} applies index ${index}`, nodes, isDone),
    Effect.flatMap(node.exited, (status) => fail(`${node.id} exited with ${status}\n${logsOf([node])}`))
  )
})

export const read = <A>({ database }: Node, f: (db: DatabaseSync) => A): A => {
  const db = new (process.getBuiltinModule("node:sqlite").DatabaseSync)(database(), {
    readOnly: true,
    timeout: 10_000
  })
  try {
    return f(db)
  } finally {
    db.close()
  }
}

/**
 * Call it when the writes have ended, with a command that changes the row `end` of `pairs`. Kills the nodes
 * once they have committed that, and checks that every file is intact and that all have the same rows.
 */
export const stopAndCompare = Effect.fnUntraced(function* <E>(
  nodes: ReadonlyArray<Node>,
  put: (pair: { readonly key: string; readonly value: string }) => Effect.Effect<void, E>
) {
  yield* put({ key: "end", value: "" })
  for (const node of nodes) yield* caughtUp(node, nodes)
  const hasEnd = (db: DatabaseSync) => db.prepare("SELECT 1 FROM pairs WHERE key = 'end'").get() !== undefined
  yield* until(
    "all nodes commit the last command",
    nodes,
    Effect.sync(() => nodes.every((node) => read(node, hasEnd)))
  )
  for (const { id, kill, probe } of nodes) {
    if (((yield* probe)["differences"] ?? 0) > 0) return yield* fail(`${id} has reported different digests`)
    yield* kill("SIGKILL")
  }
  for (const node of nodes) {
    const verdict = String(
      read(node, (db) => db.prepare("PRAGMA integrity_check").get()?.["integrity_check"])
    )
    if (verdict !== "ok") return yield* fail(`integrity_check of ${node.id}: ${verdict}`)
  }
  for (const node of nodes.slice(1))
    if (!read(node, hasRowsOf(nodes[0]!)))
      return yield* fail(`${node.id} has different rows than ${nodes[0]!.id}`)
})

/**
 * In SQL, because reading 1 GB of rows into JavaScript takes several times as long. No column can be NULL.
 */
const hasRowsOf = (other: Node) => (db: DatabaseSync) => {
  db.prepare("ATTACH ? AS other").run(other.database())
  const count = (from: string) => db.prepare(`SELECT count(*) AS count FROM ${from}`).get()!["count"]
  return ["entries", "accounts", "pairs"].every((table) => {
    const equal = count(`main.${table} a NATURAL JOIN other.${table} b`)
    return equal === count(`main.${table}`) && equal === count(`other.${table}`)
  })
}

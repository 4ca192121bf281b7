/**
 * Many subscribers of `changes` on one node under writes. The 50 queries each read one row of 10 tables. The writes go to
 * all tables in turn, and one in ten changes a row that is followed. Node, writer and subscribers share this process.
 */
import * as StateMachine from "@effect-raft/core/StateMachine"
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import * as SqlMachine from "@effect-raft/sqlite/SqlMachine"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as FileSystem from "effect/FileSystem"
import * as HashMap from "effect/HashMap"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import * as Schedule from "effect/Schedule"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import * as Cluster from "../cluster/Cluster.ts"
import { describe } from "../Measurement.ts"
import { type Bench, BenchFailed, inTurns, type Scenario } from "../Scenario.ts"

const tables = 10
const queries = 50
const writesPerSecond = 1000
const clients = 10

let runs = 0
const payload = { row: Schema.Int }

class InMemory extends StateMachine.Service<InMemory>()("bench/Counts", {
  state: Schema.HashMap(Schema.Int, Schema.Int),
  initial: HashMap.empty(),
  commands: {
    Add: {
      payload,
      apply: (counts, { row }) => ({
        state: HashMap.set(counts, row, Option.getOrElse(HashMap.get(counts, row), () => 0) + 1)
      })
    }
  },
  queries: {
    Count: {
      payload,
      success: Schema.Int,
      read: (counts, { row }) => {
        runs += 1
        return Option.getOrElse(HashMap.get(counts, row), () => 0)
      }
    }
  }
}) {}

class InSqlite extends SqlMachine.Service<InSqlite>()("bench/Counts", {
  migrations: [
    Array.from({ length: tables }, (_, n) => `CREATE TABLE t${n} (id INTEGER PRIMARY KEY, n);`).join("")
  ],
  commands: {
    Add: {
      payload,
      apply: (sql, { row }) => {
        sql.execute(`INSERT INTO t${row % tables} VALUES (?, 1) ON CONFLICT DO UPDATE SET n = n + 1`, [row])
      }
    }
  },
  queries: {
    Count: {
      payload,
      success: Schema.Int,
      read: (sql, { row }) => {
        runs += 1
        return sql.execute<{ n: number }>(`SELECT n FROM t${row % tables} WHERE id = ?`, [row])[0]?.n ?? 0
      }
    }
  }
}) {}

/** The two have the same methods. */
const machines = { SQLite: InSqlite as unknown as typeof InMemory, memory: InMemory }

export const liveQueries: Scenario = {
  name: "live-queries",
  summary: "5,000 subscribers of 50 queries on a node that takes 1,000 writes a second",
  defaults: { rounds: 1, seconds: 5 },
  layout: {
    columns: [
      { figure: "writesPerSecond", title: "writes/s", decimals: 0 },
      { figure: "runsPerWrite", title: "runs per write", decimals: 1 },
      { figure: "itemsPerWrite", title: "results per write", decimals: 1 },
      { figure: "cpuMicrosPerWrite", title: "CPU µs per write", decimals: 0 },
      { figure: "p99Millis", title: "p99 delay ms", decimals: 0 }
    ]
  },
  run: (bench) =>
    inTurns(
      bench,
      Object.entries(machines)
        .flatMap(([state, machine]) =>
          (["none", "local", "remote"] as const).map((subscribers) => ({
            subject: "effect-raft",
            case: { state, subscribers },
            measure: Effect.scoped(measure(bench, machine, subscribers))
          }))
        )
        .filter((variant) => describe(variant.case).includes(bench.only))
    ).pipe(Effect.mapError(({ message }) => new BenchFailed({ message })))
}

const waitUntil = (holds: () => boolean) =>
  Effect.repeat(Effect.void, { until: holds, schedule: Schedule.spaced("10 millis") })

const measure = Effect.fnUntraced(function* (
  bench: Bench,
  machine: typeof InMemory,
  subscribers: "none" | "local" | "remote"
) {
  const fs = yield* FileSystem.FileSystem
  const directory = yield* fs.makeTempDirectoryScoped({ directory: bench.directory })
  const [n1, endpoint] = (yield* Cluster.freePorts(2)).map((port) => `127.0.0.1:${port}`) as [string, string]
  const node = NodeRaft.layer(machine, { nodeId: "n1", members: { n1 }, clients: endpoint, directory })
  const local = Context.get(yield* Layer.build(node), machine)
  yield* local.Add({ row: queries })
  const connect = Layer.build(Layer.fresh(NodeRaft.layerClient(machine, { endpoints: [endpoint] })))
  const services =
    subscribers === "remote"
      ? yield* Effect.replicateEffect(Effect.map(connect, Context.get(machine)), clients)
      : [local]

  /** For each followed row, when each of its writes was due. */
  const dueMillis = Array.from({ length: queries }, (): Array<number> => [])
  const seen = Array.from({ length: subscribers === "none" ? 0 : bench.isQuick ? 500 : 5000 }, () => -1)
  const delays: Array<number> = []
  const follow = (subscriber: number) => {
    const row = subscriber % queries
    const service = services[Math.floor(subscriber / queries) % services.length]!
    return Stream.runForEach(service.Count.changes({ row }), (count) =>
      Effect.sync(() => {
        // From the oldest write that the subscriber had not seen, so that a skipped result hides no delay.
        if (count > 0) delays.push(performance.now() - dueMillis[row]![seen[subscriber]!]!)
        seen[subscriber] = count
      })
    )
  }
  const following = yield* Effect.forkScoped(
    Effect.andThen(Effect.forEach(seen.keys(), follow, { concurrency: "unbounded" }), Effect.never)
  )
  const caughtUp = Effect.raceFirst(
    waitUntil(() => seen.every((count, subscriber) => count === dueMillis[subscriber % queries]!.length)),
    Fiber.join(following)
  )
  yield* caughtUp

  runs = 0
  const [beganMillis, cpuBefore] = [performance.now(), process.cpuUsage()]
  const count = Math.ceil(bench.seconds * writesPerSecond)
  const writes = []
  // An open loop: a write is sent when it is due, whether or not the earlier ones have ended.
  for (let write = 0; write < count; write++) {
    const due = beganMillis + (write * 1000) / writesPerSecond
    if (performance.now() < due) yield* Effect.sleep(due - performance.now())
    const row = write % 10 === 0 ? (write / 10) % queries : queries + (write % 997)
    dueMillis[row]?.push(due)
    writes.push(yield* Effect.forkChild(local.Add({ row })))
  }
  yield* Fiber.joinAll(writes)
  const seconds = (performance.now() - beganMillis) / 1000
  yield* caughtUp
  const { system, user } = process.cpuUsage(cpuBefore)
  return {
    writesPerSecond: count / seconds,
    runsPerWrite: runs / count,
    itemsPerWrite: delays.length / count,
    cpuMicrosPerWrite: (system + user) / count,
    p99Millis: delays.toSorted((a, b) => a - b)[Math.floor(delays.length * 0.99)] ?? 0
  }
})

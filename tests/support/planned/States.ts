/**
 * The four kinds of state in the matrix of planned operations. Each keeps the ids of all writes, so that a
 * lost or a repeated one shows.
 */
import * as OnDiskRaft from "@effect-raft/core/OnDiskRaft"
import * as StateMachine from "@effect-raft/core/StateMachine"
import { Kv } from "@effect-raft/kv/Kv"
import { KvMachine } from "@effect-raft/kv/KvMachine"
import * as Lock from "@effect-raft/kv/Lock"
import type { AnyNode } from "@effect-raft/node/internal/AnyNode"
import * as SqlMachine from "@effect-raft/sqlite/SqlMachine"
import type { AnyNodes } from "@effect-raft/testing/internal/cluster/Nodes"
import * as OnDiskCluster from "@effect-raft/testing/internal/cluster/OnDiskCluster"
import * as TestCluster from "@effect-raft/testing/internal/cluster/TestCluster"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Schema from "effect/Schema"
import type * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import { ListEngine, toBytes } from "../fixtures/ListEngine.ts"
import type { RaftClientTransport } from "@effect-raft/core/RaftClientTransport"

export interface Failure {
  readonly message: string
  readonly outcome?: "none" | "unknown" | "applied"
}

export interface Caller {
  readonly write: (id: number) => Effect.Effect<unknown, Failure>
  /** A linearizable read of the number of writes. */
  readonly count: Effect.Effect<number, Failure>
  /** Each id as often as it was applied. */
  readonly ids: Effect.Effect<ReadonlyArray<number>, Failure>
  /** The number of writes, whenever it changes. */
  readonly counts?: Stream.Stream<number, Failure>
  /** Holds a lock until it is lost. */
  readonly holdLock?: (name: string) => Effect.Effect<never, Failure>
}

type Connecting<R = never> = Effect.Effect<Caller, unknown, Scope.Scope | R>

export interface Running {
  readonly cluster: AnyNodes<unknown>
  readonly node: (nodeId: string) => AnyNode
  /** Reads a backup of this node to its end. */
  readonly backUp: (nodeId: string) => Effect.Effect<void, unknown>
  /** The callers in the process of a node, by their kind. */
  readonly local: Readonly<Record<string, (nodeId: string) => Connecting>>
  readonly remote?: (
    endpoints: ReadonlyArray<string>,
    exactlyOnce: boolean
  ) => Connecting<RaftClientTransport>
  /** The ids of the jobs that have begun, if this state has timers and jobs. */
  readonly jobs?: ReadonlyArray<number>
}

/** A node in `upgraded` runs the next release from its next start. */
export type Start = (
  options: TestCluster.Options,
  upgraded: ReadonlySet<string>
) => Effect.Effect<Running, unknown, Scope.Scope>

/** These writes also schedule a job, and a timer that writes the negative id. */
export const schedulesMore = (id: number): boolean => id > 0 && id % 3 === 0

const payload = { id: Schema.Int }
const Ids = Schema.Array(Schema.Int)

class InMemory extends StateMachine.Service<InMemory>()("test/Ids", {
  state: Ids,
  initial: [],
  jobs: { Work: { payload } },
  commands: {
    Add: {
      payload,
      apply: (ids, { id }, meta) => {
        if (schedulesMore(id)) {
          meta.schedule("Add", { id: -id }, { after: 300 })
          meta.schedule("Work", { id })
        }
        return { state: [...ids, id] }
      }
    }
  },
  queries: {
    Count: { success: Schema.Int, read: (ids) => ids.length },
    All: { success: Ids, read: (ids) => ids }
  }
}) {}

class InMemoryV1 extends StateMachine.Service<InMemoryV1>()("test/Ids", {
  previous: InMemory,
  commands: { Clear: { apply: () => ({ state: [] }) } }
}) {}

const makeSqlMachine = (...later: ReadonlyArray<string>) => {
  class InSql extends SqlMachine.Service<InSql>()("test/Ids", {
    migrations: ["CREATE TABLE ids (place INTEGER PRIMARY KEY, id INT) STRICT", ...later],
    jobs: { Work: { payload } },
    commands: {
      Add: {
        payload,
        apply: (sql, { id }, meta) => {
          if (schedulesMore(id)) {
            meta.schedule("Add", { id: -id }, { after: 300 })
            meta.schedule("Work", { id })
          }
          sql.run`INSERT INTO ids (id) VALUES (${id})`
        }
      }
    },
    queries: {
      Count: {
        success: Schema.Int,
        read: (sql) => Number(sql.get`SELECT max(place) AS count FROM ids`!["count"])
      },
      All: { success: Ids, read: (sql) => sql.all`SELECT id FROM ids`.map((row) => Number(row["id"])) }
    }
  }) {}
  // Both have the same name and the same methods.
  return InSql as unknown as typeof InMemory
}

const readBackup = (cluster: Pick<TestCluster.Cluster, "raftNode">) => (nodeId: string) =>
  Effect.scoped(Effect.flatMap(cluster.raftNode(nodeId).backup, ({ bytes }) => Stream.runDrain(bytes)))

const startMachine = (machine: typeof InMemory, next: TestCluster.Version): Start =>
  Effect.fnUntraced(function* (options, upgraded) {
    const jobs: Array<number> = []
    const app = machine.layerJobs({
      Work: ({ id }) =>
        Effect.andThen(
          Effect.sync(() => jobs.push(id)),
          Effect.sleep(100)
        )
    })
    const cluster = yield* TestCluster.make(machine, { ...options, app }, (nodeId) =>
      upgraded.has(nodeId) ? next : machine
    )
    const toCaller = (methods: InMemory["Service"]): Caller => ({
      write: (id) => methods.Add({ id }),
      count: methods.Count(),
      ids: methods.All(),
      counts: methods.Count.changes()
    })
    return {
      cluster,
      jobs,
      node: cluster.raftNode,
      backUp: readBackup(cluster),
      local: {
        local: (nodeId) => Effect.sync(() => toCaller(cluster.methods(nodeId))),
        "local with a session": (nodeId) => Effect.map(cluster.connect(nodeId), toCaller)
      },
      remote: (endpoints, exactlyOnce) =>
        Effect.map(
          Layer.build(Layer.fresh(machine.layerClient({ endpoints, exactlyOnce, clusterName: "test" }))),
          (context) => toCaller(Context.get(context, machine))
        )
    }
  })

const startStore: Start = Effect.fnUntraced(function* (options) {
  const cluster = yield* TestCluster.make(KvMachine, options)
  const range = { prefix: "id/" }
  const toCaller = <E, R>(machine: Layer.Layer<KvMachine, E, R>) =>
    Effect.map(Layer.build(Layer.fresh(Layer.provide(Kv.layer, machine))), (context): Caller => {
      const kv = Context.get(context, Kv)
      return {
        write: (id) => kv.put(`id/${id}`, new Uint8Array(1)),
        count: Effect.map(kv.range(range, { limit: 1 }), ({ count }) => count),
        ids: Effect.map(kv.range(range, { limit: 10_000 }), ({ entries }) =>
          entries.flatMap(({ key, version }) => Array<number>(version).fill(Number(key.slice(3))))
        ),
        counts: Stream.scan(
          kv.watch(range, { after: 0 }),
          () => 0,
          (count, { changes }) => count + changes.length
        ),
        holdLock: (name) =>
          Effect.provideContext(
            Lock.withLock(name, { ttl: "4 seconds" })(() => Effect.never),
            context
          )
      }
    })
  return {
    cluster,
    node: cluster.raftNode,
    backUp: readBackup(cluster),
    local: {
      local: (nodeId) => toCaller(Layer.succeed(KvMachine, cluster.methods(nodeId))),
      "local with a session": (nodeId) => toCaller(Layer.effect(KvMachine, cluster.connect(nodeId)))
    },
    remote: (endpoints, exactlyOnce) =>
      toCaller(KvMachine.layerClient({ endpoints, exactlyOnce, clusterName: "test" }))
  }
})

const startEngine: Start = Effect.fnUntraced(function* (options) {
  const engines = new Map(["n1", "n2", "n3", "n4"].map((nodeId) => [nodeId, new ListEngine()]))
  let starting = ""
  const cluster = yield* OnDiskCluster.make({
    ...options,
    // The layer is built right after the options of its node.
    optionsOf: (nodeId) => ((starting = nodeId), options.optionsOf?.(nodeId) ?? {}),
    stateMachine: Layer.sync(OnDiskRaft.OnDiskStateMachine, () => engines.get(starting)!.machine)
  })
  const toCaller = (nodeId: string): Caller => {
    const texts = Effect.suspend(() =>
      cluster.local(nodeId).read(Effect.sync(() => engines.get(nodeId)!.current.texts))
    )
    return {
      write: (id) => cluster.local(nodeId).propose(toBytes(`${id}`)),
      count: Effect.map(texts, ({ length }) => length),
      ids: Effect.map(texts, (all) => all.map(Number))
    }
  }
  return {
    cluster,
    node: cluster.local,
    backUp: (nodeId) => Stream.runDrain(cluster.local(nodeId).export),
    local: { local: (nodeId) => Effect.succeed(toCaller(nodeId)) }
  }
})

export const states = {
  memory: startMachine(InMemory, InMemoryV1),
  sql: startMachine(makeSqlMachine(), makeSqlMachine("ALTER TABLE ids ADD COLUMN note TEXT")),
  store: startStore,
  engine: startEngine
}

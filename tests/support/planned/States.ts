/**
 * The four kinds of replicated state in the matrix of planned operations (`Matrix.ts`): an in-memory state
 * machine, a SQL machine, the key-value store, and a storage engine under `OnDiskRaft`.
 *
 * For each kind, `states` has a function that starts a test cluster, and hides the differences between their
 * APIs behind `Running` and `Caller`. Every write has a unique id, and every kind of state keeps the ids that
 * it has applied. That is how `Load.ts` finds a write that was lost or applied twice.
 */
import * as OnDiskRaft from "@effect-raft/core/OnDiskRaft"
import type { RaftClientTransport } from "@effect-raft/core/RaftClientTransport"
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

/** What the errors of all four APIs have in common. */
export interface Failure {
  readonly message: string
  /** Whether a failed write has taken effect. Only "none" says that it certainly has not. */
  readonly outcome?: "none" | "unknown" | "applied"
}

/** One user of the replicated state, either in a node's process or at a remote client. */
export interface Caller {
  readonly write: (id: number) => Effect.Effect<unknown, Failure>
  /** A linearizable read of the number of writes. */
  readonly count: Effect.Effect<number, Failure>
  /** Reads the ids of all writes. An id occurs as often as its write was applied. */
  readonly ids: Effect.Effect<ReadonlyArray<number>, Failure>
  /** Emits the number of writes whenever it changes. The storage engine has no such stream. */
  readonly counts?: Stream.Stream<number, Failure>
  /** Acquires a lock and keeps it. Fails if the lock is lost. Only the key-value store has locks. */
  readonly holdLock?: (name: string) => Effect.Effect<never, Failure>
}

/** Creates a caller, which can be used until the Scope closes. */
type Connecting<R = never> = Effect.Effect<Caller, unknown, Scope.Scope | R>

/** A running test cluster with one kind of state. */
export interface Running {
  readonly cluster: AnyNodes<unknown>
  readonly node: (nodeId: string) => AnyNode
  /** Reads a backup of this node to its end. */
  readonly backUp: (nodeId: string) => Effect.Effect<void, unknown>
  /**
   * The ways to call from within a node's own process, by name. `Load.ts` recognizes those with a session by
   * the last word of the name.
   */
  readonly local: Readonly<Record<string, (nodeId: string) => Connecting>>
  /** Connects a remote client, which uses a session if `exactlyOnce` is true. The storage engine has none. */
  readonly remote?: (
    endpoints: ReadonlyArray<string>,
    exactlyOnce: boolean
  ) => Connecting<RaftClientTransport>
  /** The ids of the jobs that have begun, if this state has timers and jobs. */
  readonly jobs?: ReadonlyArray<number>
}

/**
 * Starts a cluster. To upgrade a node, the test adds its id to `upgraded` and restarts it. The key-value
 * store and the storage engine ignore `upgraded`, because they have only one release here.
 */
export type Start = (
  options: TestCluster.Options,
  upgraded: ReadonlySet<string>
) => Effect.Effect<Running, unknown, Scope.Scope>

/**
 * In the in-memory and the SQL machine, every third write also schedules a job with the same id, and a timer
 * that writes the negated id. The timer's own write schedules nothing.
 */
export const schedulesTimerAndJob = (id: number): boolean => id > 0 && id % 3 === 0

const timerDelayMillis = 300
/** A job takes some time, so that a stop can find one running. */
const jobDurationMillis = 100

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
        if (schedulesTimerAndJob(id)) {
          meta.schedule("Add", { id: -id }, { after: timerDelayMillis })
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

/** The next release of `InMemory`. It adds a command that nobody calls, only to be a new version. */
class InMemoryV1 extends StateMachine.Service<InMemoryV1>()("test/Ids", {
  previous: InMemory,
  commands: { Clear: { apply: () => ({ state: [] }) } }
}) {}

/** The equivalent of `InMemory` in SQL. A later release passes additional migrations. */
const makeSqlMachine = (...laterMigrations: ReadonlyArray<string>) => {
  class InSql extends SqlMachine.Service<InSql>()("test/Ids", {
    migrations: ["CREATE TABLE ids (place INTEGER PRIMARY KEY, id INT) STRICT", ...laterMigrations],
    jobs: { Work: { payload } },
    commands: {
      Add: {
        payload,
        apply: (sql, { id }, meta) => {
          if (schedulesTimerAndJob(id)) {
            meta.schedule("Add", { id: -id }, { after: timerDelayMillis })
            meta.schedule("Work", { id })
          }
          sql.run`INSERT INTO ids (id) VALUES (${id})`
        }
      }
    },
    queries: {
      Count: {
        success: Schema.Int,
        // SQLite numbers the rows from 1 in `place`, and none is deleted, so the highest number is their
        // count.
        read: (sql) => Number(sql.get`SELECT max(place) AS count FROM ids`!["count"])
      },
      All: { success: Ids, read: (sql) => sql.all`SELECT id FROM ids`.map((row) => Number(row["id"])) }
    }
  }) {}
  // The cast lets `startMachine` serve both state machines, which have the same name, methods and job.
  return InSql as unknown as typeof InMemory
}

const readBackup = (cluster: Pick<TestCluster.Cluster, "raftNode">) => (nodeId: string) =>
  Effect.scoped(Effect.flatMap(cluster.raftNode(nodeId).backup, ({ bytes }) => Stream.runDrain(bytes)))

/** Starts a cluster of the in-memory or the SQL machine. Upgraded nodes run `nextRelease` instead. */
const startMachine = (machine: typeof InMemory, nextRelease: TestCluster.Version): Start =>
  Effect.fnUntraced(function* (options, upgraded) {
    const jobs: Array<number> = []
    const app = machine.layerJobs({
      Work: ({ id }) =>
        Effect.andThen(
          Effect.sync(() => jobs.push(id)),
          Effect.sleep(jobDurationMillis)
        )
    })
    const cluster = yield* TestCluster.make(machine, { ...options, app }, (nodeId) =>
      upgraded.has(nodeId) ? nextRelease : machine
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
      remote: (endpoints, exactlyOnce) => {
        const client = machine.layerClient({ endpoints, exactlyOnce, clusterName: "test" })
        return Effect.map(Layer.build(Layer.fresh(client)), (context) =>
          toCaller(Context.get(context, machine))
        )
      }
    }
  })

/**
 * How long a lock of the key-value store lasts if its holder stops renewing it.
 */
export const lockTtlMillis = 4000

/** Starts a cluster of the key-value store. Each write puts a key of its own, `id/<id>`. */
const startStore: Start = Effect.fnUntraced(function* (options) {
  const cluster = yield* TestCluster.make(KvMachine, options)
  const range = { prefix: "id/" }
  const toCaller = <E, R>(machine: Layer.Layer<KvMachine, E, R>) =>
    Effect.map(Layer.build(Layer.fresh(Layer.provide(Kv.layer, machine))), (context): Caller => {
      const kv = Context.get(context, Kv)
      return {
        write: (id) => kv.put(`${range.prefix}${id}`, new Uint8Array(1)),
        // `count` includes the keys beyond the limit.
        count: Effect.map(kv.range(range, { limit: 1 }), ({ count }) => count),
        ids: Effect.map(kv.range(range, { limit: 10_000 }), ({ entries }) =>
          entries.flatMap(({ key, version }) => {
            const id = Number(key.slice(range.prefix.length))
            // A key's version is the number of times that it has been put.
            return Array<number>(version).fill(id)
          })
        ),
        counts: Stream.scan(
          kv.watch(range, { after: 0 }),
          () => 0,
          (count, { changes }) => count + changes.length
        ),
        holdLock: (name) =>
          Effect.provideContext(
            Lock.withLock(name, { ttl: lockTtlMillis })(() => Effect.never),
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

/** Starts a cluster of storage engines. Each write appends its id to the list of a `ListEngine`. */
const startEngine: Start = Effect.fnUntraced(function* (options) {
  // The engines outlive the restarts of their nodes, as data on a disk would.
  const engines = new Map(["n1", "n2", "n3", "n4"].map((nodeId) => [nodeId, new ListEngine()]))
  // All nodes share the layer `stateMachine`, which is not told for which node it is being built. But the
  // cluster calls `optionsOf` for a node right before it builds the layer, so we note the node's id there.
  let startingNodeId = ""
  const cluster = yield* OnDiskCluster.make({
    ...options,
    optionsOf: (nodeId) => {
      startingNodeId = nodeId
      return options.optionsOf?.(nodeId) ?? {}
    },
    stateMachine: Layer.sync(OnDiskRaft.OnDiskStateMachine, () => engines.get(startingNodeId)!.machine)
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

/**
 * The workloads. To add one, add a line to `cases`, with a new `Subject` for another machine or protocol, and
 * record again.
 */
import * as Caller from "@effect-raft/core/Caller"
import * as OnDiskRaft from "@effect-raft/core/OnDiskRaft"
import { RaftNode } from "@effect-raft/core/RaftNode"
import * as StateMachine from "@effect-raft/core/StateMachine"
import * as EtcdServer from "@effect-raft/etcd/EtcdServer"
import { Kv } from "@effect-raft/kv/Kv"
import { KvMachine } from "@effect-raft/kv/KvMachine"
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import * as SqlMachine from "@effect-raft/sqlite/SqlMachine"
import * as Context from "effect/Context"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Schema from "effect/Schema"
import type * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import type { StartNode } from "./Cluster.ts"
import { CostError } from "./CostError.ts"
import * as EtcdCalls from "./EtcdCalls.ts"

/** Makes the operation with this sequence number. */
export type Operation = (sequence: number) => Effect.Effect<unknown, Error>

export interface Connection {
  readonly warmUp: Operation
  readonly call: Operation
}

export interface Case {
  readonly name: string
  readonly callers: number
  readonly connections: number
  /** It fails with more calls than this multiple of an earlier case. */
  readonly atMost?: { readonly times: number; readonly of: string }
  /** The size of a large value. With it, the case counts the copies of that value instead of calls. */
  readonly largeBytes?: number
  readonly startNode: StartNode
  readonly connect: (endpoints: ReadonlyArray<string>) => Effect.Effect<Connection, Error, Scope.Scope>
}

/** A kind of node, and its client. */
interface Subject<Client> {
  readonly startNode: StartNode
  readonly connect: (endpoints: ReadonlyArray<string>) => Effect.Effect<Client, Error, Scope.Scope>
}

type Call<Client> = (client: Client, sequence: number) => Effect.Effect<unknown, Error>

const makeCase = <Client>(
  name: string,
  { connect, startNode }: Subject<Client>,
  call: Call<Client>,
  { callers = 1, connections = 1, warmUp = call } = {}
): Case => ({
  name,
  callers,
  connections,
  startNode,
  connect: (endpoints) =>
    Effect.map(connect(endpoints), (client) => ({
      warmUp: (sequence) => warmUp(client, sequence),
      call: (sequence) => call(client, sequence)
    }))
})

/** Builds a layer that shares nothing with other nodes and clients, as in a process of its own. */
const build = <Id, Service, E>(key: Context.Key<Id, Service>, layer: Layer.Layer<NoInfer<Id>, E>) =>
  Effect.map(Layer.build(Layer.fresh(layer)), Context.get(key))

/** Long enough that a client on a busy machine does not change its node. */
const stallTimeout = "10 minutes"

const toKey = (sequence: number) => `key-${1000 + (sequence % 1000)}`
const valueBytes = 256

// The key-value store

const store: Subject<Kv["Service"]> = {
  startNode: (options) => build(RaftNode, NodeRaft.layer(KvMachine, options)),
  connect: (endpoints) =>
    build(
      Kv,
      Layer.provide(
        Kv.layer,
        NodeRaft.layerClient(KvMachine, { endpoints, exactlyOnce: false, stallTimeout })
      )
    )
}

const value = new Uint8Array(valueBytes)
const put: Call<Kv["Service"]> = (kv, sequence) => kv.put(toKey(sequence), value)
const get: Call<Kv["Service"]> = (kv, sequence) => kv.get(toKey(sequence))

// The store through etcd's API, at the leader

const etcd: Subject<EtcdCalls.Client> = {
  startNode: ({ clients, ...options }) =>
    build(
      RaftNode,
      EtcdServer.layer({ listen: clients }).pipe(
        Layer.provide(Kv.layer),
        Layer.provideMerge(NodeRaft.layer(KvMachine, { ...options, exactlyOnce: false }))
      )
    ),
  connect: ([leader]) => EtcdCalls.connect({ endpoints: [leader!] })
}

const etcdPut: Call<EtcdCalls.Client> = (call, sequence) =>
  call("Put", { key: Buffer.from(toKey(sequence)), value })
const etcdGet: Call<EtcdCalls.Client> = (call, sequence) =>
  call("Range", { key: Buffer.from(toKey(sequence)) })

// A user's machine with Schema, and exactly-once commands

class Shop extends StateMachine.Service<Shop>()("cost/Shop", {
  state: Schema.Int,
  initial: 0,
  commands: {
    Increment: {
      payload: { by: Schema.Int },
      success: Schema.Int,
      apply: (total, { by }) => ({ state: total + by, success: total + by })
    },
    Order: {
      payload: {
        customer: Schema.String,
        note: Schema.String,
        lines: Schema.Array(Schema.Struct({ sku: Schema.String, count: Schema.Int }))
      },
      success: Schema.Struct({ id: Schema.Int, accepted: Schema.Boolean }),
      apply: (total, { lines }) => ({ state: total + lines.length, success: { id: total, accepted: true } })
    }
  }
}) {}

const shop: Subject<Shop["Service"]> = {
  startNode: (options) => build(RaftNode, NodeRaft.layer(Shop, options)),
  connect: (endpoints) => build(Shop, NodeRaft.layerClient(Shop, { endpoints, stallTimeout }))
}

const lines = [1, 2, 3].map((count) => ({ sku: `A-100${count}`, count }))
const increment: Call<Shop["Service"]> = (client) => client.Increment({ by: 2 })
const order: Call<Shop["Service"]> = (client, sequence) =>
  client.Order({ customer: toKey(sequence), note: "leave it at the door, please", lines })

// A user's machine in SQLite. Its WAL stays below the size for a checkpoint, which another thread would make.

let queryRuns = 0

class Pairs extends SqlMachine.Service<Pairs>()("cost/Pairs", {
  migrations: ["CREATE TABLE pairs (key TEXT PRIMARY KEY, value TEXT NOT NULL) WITHOUT ROWID"],
  commands: {
    Put: {
      payload: { key: Schema.String, value: Schema.String },
      allow: () => true,
      apply: (sql, { key, value }) => {
        sql.run`REPLACE INTO pairs VALUES (${key}, ${value})`
      }
    }
  },
  queries: {
    Get: {
      payload: { key: Schema.String },
      success: Schema.NullOr(Schema.String),
      read: (sql, { key }) =>
        sql.get<{ value: string }>`SELECT value FROM pairs WHERE key = ${key}`?.value ?? null
    },
    Has: {
      payload: { key: Schema.String },
      success: Schema.Boolean,
      read: (sql, { key }) => {
        queryRuns += 1
        return sql.get`SELECT 1 FROM pairs WHERE key = ${key}` !== undefined
      }
    }
  }
}) {}

const pairs: Subject<Pairs["Service"]> = {
  startNode: (options) => build(RaftNode, NodeRaft.layer(Pairs, options)),
  connect: (endpoints) => build(Pairs, NodeRaft.layerClient(Pairs, { endpoints, stallTimeout }))
}

const text = "x".repeat(valueBytes)
const putRow: Call<Pairs["Service"]> = (client, sequence) => client.Put({ key: toKey(sequence), value: text })
const getRow: Call<Pairs["Service"]> = (client, sequence) => client.Get({ key: toKey(sequence) })

// The same writes as a page makes them: for a web user, and with an idempotency key in a slot

const users = Array.from({ length: 64 }, (_, at) => Caller.web(`user-${at}`))
const slot = "0".repeat(36)
let keyCount = 0

const putRowOnce: Call<Pairs["Service"]> = (client, sequence) =>
  client
    .Put({ key: toKey(sequence), value: text }, { idempotencyKey: `${slot}\t${++keyCount}` })
    .pipe(Effect.provideService(Caller.Current, users[sequence % users.length]))

// The same writes, while the leader has live queries for other keys of the table

const subscribe = Effect.fnUntraced(function* (local: Pairs["Service"], key: string) {
  const answered = yield* Deferred.make<void, Error>()
  yield* local.Has.changes({ key }).pipe(
    Stream.runForEach(() => Deferred.succeed(answered, undefined)),
    Deferred.into(answered),
    Effect.forkScoped
  )
  yield* Deferred.await(answered)
})

const watchedPairs = (count: number): Subject<Pairs["Service"]> => {
  let leader: Pairs["Service"]
  return {
    startNode: Effect.fnUntraced(function* (options) {
      const context = yield* Layer.build(Layer.fresh(NodeRaft.layer(Pairs, options)))
      if (options.nodeId === "n1") leader = Context.get(context, Pairs)
      return Context.get(context, RaftNode)
    }),
    connect: Effect.fnUntraced(function* (endpoints) {
      const keys = Array.from({ length: count }, (_, at) => `other-${at}`)
      yield* Effect.forEach(keys, (key) => subscribe(leader, key), { concurrency: 100 })
      queryRuns = 0
      return yield* pairs.connect(endpoints)
    })
  }
}

const putUnwatchedRow: Call<Pairs["Service"]> = (client, sequence) =>
  queryRuns === 0
    ? putRow(client, sequence)
    : Effect.fail(
        new CostError({ message: `a write has run ${queryRuns} live queries that it does not concern` })
      )

// A storage engine of the user's own, which does nothing, and `propose` in the leader's process

const noResult = new Uint8Array(0)
const idleEngine = Layer.sync(OnDiskRaft.OnDiskStateMachine, () => ({
  position: Effect.undefined,
  isEmpty: Effect.succeed(true),
  apply: (commands) => Effect.succeed(commands.map(() => noResult)),
  flush: Effect.void,
  export: Effect.succeed(Stream.empty),
  install: Stream.runDrain
}))

const engine = (): Subject<OnDiskRaft.OnDiskRaft["Service"]> => {
  let leader: OnDiskRaft.OnDiskRaft["Service"]
  return {
    startNode: Effect.fnUntraced(function* ({ clients: _, ...options }) {
      const raft = yield* build(
        OnDiskRaft.OnDiskRaft,
        Layer.provide(NodeRaft.layerOnDisk(options), idleEngine)
      )
      if (options.nodeId === "n1") leader = raft
      return raft
    }),
    connect: () => Effect.sync(() => leader)
  }
}

const propose: Call<OnDiskRaft.OnDiskRaft["Service"]> = (raft) => raft.propose(value)

// Large values. With one caller, each message arrives in one chunk, whatever the size of TCP's window.

const largeBytes = 32 * 1024
const largeValue = new Uint8Array(largeBytes)
const largeText = "x".repeat(largeBytes)

/** There are few keys, so that each counted write replaces a value. */
const makeLargeCase = <Client>(
  name: string,
  subject: Subject<Client>,
  write: (client: Client, key: string) => Effect.Effect<unknown, Error>
): Case => ({
  ...makeCase(name, subject, (client, sequence) => write(client, toKey(sequence % 10))),
  largeBytes
})

export const cases: ReadonlyArray<Case> = [
  makeCase("put-1", store, put),
  makeCase("put-64", store, put, { callers: 64 }),
  makeCase("put-64x64", store, put, { callers: 64, connections: 64 }),
  makeCase("get-64", store, get, { callers: 64, warmUp: put }),
  makeCase("counter-1", shop, increment),
  makeCase("counter-64", shop, increment, { callers: 64 }),
  makeCase("order-64", shop, order, { callers: 64 }),
  makeCase("sqlite-1", pairs, putRow),
  makeCase("sqlite-64", pairs, putRow, { callers: 64 }),
  makeCase("sqlite-keyed-64", pairs, putRowOnce, { callers: 64 }),
  makeCase("sqlite-get-64", pairs, getRow, { callers: 64, warmUp: putRow }),
  makeCase("live-1", watchedPairs(1), putUnwatchedRow),
  { ...makeCase("live-1000", watchedPairs(1000), putUnwatchedRow), atMost: { times: 1.05, of: "live-1" } },
  makeCase("propose-1", engine(), propose),
  makeCase("propose-64", engine(), propose, { callers: 64 }),
  makeCase("etcd-put-64", etcd, etcdPut, { callers: 64 }),
  makeCase("etcd-get-64", etcd, etcdGet, { callers: 64, warmUp: etcdPut }),
  makeLargeCase("put-32k", store, (kv, key) => kv.put(key, largeValue)),
  makeLargeCase("etcd-put-32k", etcd, (call, key) =>
    call("Put", { key: Buffer.from(key), value: largeValue })
  ),
  makeLargeCase("order-32k", shop, (client, customer) => client.Order({ customer, note: largeText, lines })),
  makeLargeCase("sqlite-32k", pairs, (client, key) => client.Put({ key, value: largeText }))
]

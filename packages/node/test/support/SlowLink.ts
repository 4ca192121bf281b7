/** Three nodes with the autopilot on virtual time, of which n3 has a link of limited bandwidth. */
import * as OnDiskRaft from "@effect-raft/core/OnDiskRaft"
import * as Raft from "@effect-raft/core/Raft"
import type { RaftConfig } from "@effect-raft/core/RaftConfig"
import { type Administration, RaftNode } from "@effect-raft/core/RaftNode"
import { RaftStorage } from "@effect-raft/core/RaftStorage"
import type { RaftMessage } from "@effect-raft/core/internal/raft/model/RaftMessage"
import { RaftTransport } from "@effect-raft/core/RaftTransport"
import { encodedBytes } from "@effect-raft/core/internal/raft/wire/MessageCodec"
import * as RaftLog from "@effect-raft/core/internal/raft/consensus/RaftLog"
import { RaftTrace } from "@effect-raft/core/internal/raft/trace/RaftTrace"
import { MemoryStorage, MemoryTransport } from "@effect-raft/core/unstable"
import { Kv } from "@effect-raft/kv/Kv"
import { KvMachine } from "@effect-raft/kv/KvMachine"
import * as SqlMachine from "@effect-raft/sqlite/SqlMachine"
import { Timers } from "@effect-raft/testing/internal/time/Timers"
import { Clock, Context, Effect, Exit, Layer, Logger, Queue, Schema, Scope, Stream } from "effect"
import * as Autopilot from "../../src/Autopilot.ts"

export const MiB = 2 ** 20
const commandBytes = MiB / 8
const keys = 32
export const stateBytes = keys * commandBytes

interface Options {
  readonly nodeId: string
  readonly members: Record<string, string>
  readonly config: Pick<RaftConfig, "maxRetainedBytes">
}

interface Running {
  readonly node: Administration
  readonly autopilot: Autopilot.Autopilot["Service"]
  readonly write: (key: number) => Effect.Effect<unknown, Error>
}

/** Starts a node. `disk` outlives it. */
type Kind = (
  options: Options,
  disk: { position?: string }
) => Effect.Effect<Running, Error, RaftStorage | RaftTransport | Scope.Scope>

class Rows extends SqlMachine.Service<Rows>()("test/Rows", {
  migrations: ["CREATE TABLE t (k INTEGER PRIMARY KEY, v TEXT) STRICT"],
  commands: {
    Put: {
      payload: { k: Schema.Int, v: Schema.String },
      apply: (sql, { k, v }) => void sql.execute("REPLACE INTO t VALUES (?, ?)", [k, v])
    }
  }
}) {}

const [command, state] = [new Uint8Array(commandBytes), new Uint8Array(stateBytes)]
const often = (options: Options) => ({
  ...options,
  config: { ...options.config, snapshotEveryBytes: 2 * MiB }
})
const autopilotOf = Context.get(Autopilot.Autopilot)

const engine = (sizeBytes: Effect.Effect<number> | undefined): Kind =>
  Effect.fnUntraced(function* (options, disk) {
    const machine = Layer.succeed(OnDiskRaft.OnDiskStateMachine, {
      position: Effect.sync(() => disk.position),
      isEmpty: Effect.sync(() => disk.position === undefined),
      apply: (commands, position) =>
        Effect.sync(() => ((disk.position = position), commands.map(() => new Uint8Array()))),
      flush: Effect.void,
      export: Effect.succeed(Stream.fromEffect(Effect.delay(Effect.succeed(state), 500))),
      install: () => Effect.sleep(500),
      sizeBytes
    })
    const layer = Layer.provide(OnDiskRaft.layer(options), machine)
    const context = yield* Layer.build(Layer.provideMerge(Autopilot.layer(OnDiskRaft.OnDiskRaft), layer))
    const node = Context.get(context, OnDiskRaft.OnDiskRaft)
    return { node, autopilot: autopilotOf(context), write: () => node.propose(command) }
  })

export const kinds = {
  "an engine": engine(Effect.succeed(stateBytes)),
  "an engine of unknown size": engine(undefined),
  "a service on Raft": Effect.fnUntraced(function* (options: Options) {
    const context = yield* Layer.build(Layer.provideMerge(Autopilot.layer(Raft.Raft), Raft.layer(options)))
    const node = Context.get(context, Raft.Raft)
    const apply = Effect.flatMap(Queue.take(node.applyCh), ({ _tag, index }) =>
      _tag !== "Snapshot" && index % 16 === 0 ? node.snapshot(index, state) : Effect.void
    )
    yield* Effect.forkScoped(Effect.forever(apply))
    return { node, autopilot: autopilotOf(context), write: () => node.start(command) }
  }),
  "the store": Effect.fnUntraced(function* (options: Options) {
    const layer = Layer.provideMerge(
      Layer.merge(Kv.layer, Autopilot.layer(RaftNode)),
      KvMachine.layer(often(options))
    )
    const context = yield* Layer.build(Layer.fresh(layer))
    const write = (key: number) => Context.get(context, Kv).put(`k${key}`, command)
    return { node: Context.get(context, RaftNode), autopilot: autopilotOf(context), write }
  }),
  SQL: Effect.fnUntraced(function* (options: Options) {
    const context = yield* Layer.build(
      Layer.provideMerge(Autopilot.layer(RaftNode), Rows.layer(often(options)))
    )
    const write = (k: number) => Context.get(context, Rows).Put({ k, v: "x".repeat(commandBytes) })
    return { node: Context.get(context, RaftNode), autopilot: autopilotOf(context), write }
  })
} satisfies Record<string, Kind>

/** Starts the nodes, and fills their state. n1 leads. */
export const make = Effect.fnUntraced(function* (kind: Kind, maxRetainedBytes: number = 1024 * MiB) {
  const [clock, after, network] = [yield* Clock.Clock, (yield* Timers)!, yield* MemoryTransport.make]
  /**
   * The link charges each byte of a snapshot `snapshotWeight` times, so that a small state acts like a large
   * one.
   */
  const link = { mibPerSecond: Infinity, snapshotWeight: 1, freeAtMillis: 0 }
  const seen = {
    snapshots: new Set<string>(),
    sentBytes: 0,
    pages: 0,
    maxLogBytes: 0,
    warnings: [] as Array<string>
  }
  const queued: Array<() => void> = []
  const sendSlowly = (message: RaftMessage, deliver: () => void): boolean => {
    const [nowMillis, bytes] = [clock.currentTimeMillisUnsafe(), encodedBytes(message)]
    const isChunk = message._tag === "InstallSnapshot"
    if (isChunk) seen.snapshots.add(message.snapshot.id)
    seen.sentBytes += bytes
    const millis = (1000 * bytes * (isChunk ? link.snapshotWeight : 1)) / MiB / link.mibPerSecond
    link.freeAtMillis = Math.max(link.freeAtMillis, nowMillis) + millis
    queued.push(deliver)
    after(link.freeAtMillis - nowMillis + 1, () => queued.shift()!())
    return true
  }
  const transport = RaftTransport.of({
    open: (options) =>
      Effect.map(network.open(options), (endpoint) => ({
        ...endpoint,
        send: (to, message) =>
          to === "n3" ? sendSlowly(message, () => endpoint.send(to, message)) : endpoint.send(to, message)
      }))
  })
  const observers = Layer.mergeAll(
    Layer.succeed(RaftTransport, transport),
    Logger.layer([
      Logger.make(({ logLevel, message }) => logLevel === "Warn" && seen.warnings.push(String(message)))
    ]),
    Layer.succeed(RaftTrace, (nodeId) => ({
      onTurn: ({ after: { log }, events }) => {
        seen.pages += events.filter(({ _tag }) => _tag === "PageRead").length
        if (nodeId === "n1")
          seen.maxLogBytes = Math.max(
            seen.maxLogBytes,
            RaftLog.bytesBetween(log, log.base.index, log.lastIndex)
          )
      }
    }))
  )

  const members = { n1: "n1", n2: "n2", n3: "n3" }
  const disks = new Map<string, { readonly storage: RaftStorage["Service"]; position?: string }>()
  const running = new Map<string, Running & { readonly scope: Scope.Closeable }>()
  const start = Effect.fnUntraced(function* (nodeId: string) {
    const disk = disks.get(nodeId) ?? { storage: MemoryStorage.make() }
    disks.set(nodeId, disk)
    const scope = yield* Scope.fork(yield* Effect.scope)
    const started = yield* kind({ nodeId, members, config: { maxRetainedBytes } }, disk).pipe(
      Scope.provide(scope),
      Effect.provide(Layer.merge(observers, Layer.succeed(RaftStorage, disk.storage)))
    )
    running.set(nodeId, { ...started, scope })
  })
  const at = (nodeId: string) => running.get(nodeId)!
  let writes = 0
  const write = (mib: number, mibPerSecond = 20) =>
    Effect.repeat(
      Effect.delay(
        Effect.suspend(() => at("n1").write(writes++ % keys)),
        125 / mibPerSecond
      ),
      { times: 8 * mib - 1 }
    )

  yield* Effect.forEach(Object.keys(members), start, { concurrency: "unbounded" })
  yield* Effect.sleep("2 seconds")
  yield* at((yield* at("n1").node.status).leader!).node.transferLeadership({ to: "n1" })
  // Enough for the log to be compacted.
  yield* write(kind === kinds["an engine of unknown size"] ? 20 : 10)
  yield* Effect.sleep("1 second")
  return {
    at,
    link,
    seen,
    start,
    write,
    stop: (nodeId: string) => Effect.suspend(() => Scope.close(at(nodeId).scope, Exit.void)),
    empty: (nodeId: string) => Effect.sync(() => disks.delete(nodeId)),
    healthOfN3: Effect.suspend(() => Effect.map(at("n3").node.status, ({ health }) => health.state)),
    /** n3 as the leader sees it. */
    peer: Effect.suspend(() =>
      Effect.map(at("n1").node.status, ({ peers }) => peers.find(({ nodeId }) => nodeId === "n3")!)
    )
  }
})

/**
 * A cluster for tests of how a node that is behind catches up. It has three real nodes with the autopilot,
 * whose storage and network are in memory, and it must run in `VirtualRuntime`. n1 leads at first. All
 * messages to n3 share one link, whose bandwidth the test can limit.
 *
 * How much log a node retains for a peer depends on the size of its state, which each way of using the
 * library reports differently. So the nodes come in several {@link kinds}, all with a state of about 4 MiB.
 */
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
import { Clock, Context, Effect, Exit, Layer, Queue, Schema, Scope, Stream } from "effect"
import * as LogCapture from "../../../../tests/support/LogCapture.ts"
import * as Autopilot from "../../src/Autopilot.ts"

export const MiB = 2 ** 20
const commandsPerMiB = 8
const commandBytes = MiB / commandsPerMiB
/** The writes cycle through this many keys, so the state stops growing after as many writes. */
const keyCount = 32
/** The size of the full state, and so roughly that of a snapshot. */
export const stateBytes = keyCount * commandBytes

/**
 * How much is written between two snapshots, so that even a short test compacts its log. `OnDiskRaft` has
 * this value by default.
 */
const snapshotEveryBytes = 2 * MiB

// Only the sizes of commands and states matter, so their contents are zeros.
const command = new Uint8Array(commandBytes)
const state = new Uint8Array(stateBytes)

interface Options {
  readonly nodeId: string
  readonly members: Record<string, string>
  readonly config: Pick<RaftConfig, "maxRetainedBytes">
}

/** A node of any kind that has started. */
interface Running {
  readonly node: Administration
  readonly autopilot: Autopilot.Autopilot["Service"]
  /** Writes one command of `commandBytes`. Kinds without real data ignore the key. */
  readonly write: (key: number) => Effect.Effect<unknown, Error>
}

/**
 * Starts a node of one kind. A fake storage engine keeps its position in the log in `disk`, so pass the same
 * object again to restart the node.
 */
type Kind = (
  options: Options,
  disk: { position?: string }
) => Effect.Effect<Running, Error, RaftStorage | RaftTransport | Scope.Scope>

/** The SQL state machine, with a row for each key. */
class Rows extends SqlMachine.Service<Rows>()("test/Rows", {
  migrations: ["CREATE TABLE t (k INTEGER PRIMARY KEY, v TEXT) STRICT"],
  commands: {
    Put: {
      payload: { k: Schema.Int, v: Schema.String },
      apply: (sql, { k, v }) => {
        sql.execute("REPLACE INTO t VALUES (?, ?)", [k, v])
      }
    }
  }
}) {}

const withFrequentSnapshots = (options: Options) => ({
  ...options,
  config: { ...options.config, snapshotEveryBytes }
})
const autopilotOf = Context.get(Autopilot.Autopilot)

/**
 * A node of `OnDiskRaft` with a fake storage engine, which stores only its position. An export or an install
 * takes half a second. `sizeBytes` is the size that the engine reports, if it reports one.
 */
const engine = (sizeBytes: Effect.Effect<number> | undefined): Kind =>
  Effect.fnUntraced(function* (options, disk) {
    const machine = Layer.succeed(OnDiskRaft.OnDiskStateMachine, {
      position: Effect.sync(() => disk.position),
      isEmpty: Effect.sync(() => disk.position === undefined),
      apply: (commands, position) =>
        Effect.sync(() => {
          disk.position = position
          return commands.map(() => new Uint8Array())
        }),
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

/** The ways to run a node. The keys become parts of the titles of tests. */
export const kinds = {
  "an engine": engine(Effect.succeed(stateBytes)),
  "an engine of unknown size": engine(undefined),
  // The low-level `Raft` service, whose user reads the applied entries and takes the snapshots.
  "a service on Raft": Effect.fnUntraced(function* (options: Options) {
    const context = yield* Layer.build(Layer.provideMerge(Autopilot.layer(Raft.Raft), Raft.layer(options)))
    const node = Context.get(context, Raft.Raft)
    const entriesPerSnapshot = snapshotEveryBytes / commandBytes
    const apply = Effect.flatMap(Queue.take(node.applyCh), ({ _tag, index }) =>
      _tag !== "Snapshot" && index % entriesPerSnapshot === 0 ? node.snapshot(index, state) : Effect.void
    )
    yield* Effect.forkScoped(Effect.forever(apply))
    return { node, autopilot: autopilotOf(context), write: () => node.start(command) }
  }),
  // The key-value store.
  "the store": Effect.fnUntraced(function* (options: Options) {
    const layer = Layer.provideMerge(
      Layer.merge(Kv.layer, Autopilot.layer(RaftNode)),
      KvMachine.layer(withFrequentSnapshots(options))
    )
    const context = yield* Layer.build(Layer.fresh(layer))
    const write = (key: number) => Context.get(context, Kv).put(`k${key}`, command)
    return { node: Context.get(context, RaftNode), autopilot: autopilotOf(context), write }
  }),
  SQL: Effect.fnUntraced(function* (options: Options) {
    const context = yield* Layer.build(
      Layer.provideMerge(Autopilot.layer(RaftNode), Rows.layer(withFrequentSnapshots(options)))
    )
    const write = (k: number) => Context.get(context, Rows).Put({ k, v: "x".repeat(commandBytes) })
    return { node: Context.get(context, RaftNode), autopilot: autopilotOf(context), write }
  })
} satisfies Record<string, Kind>

/**
 * Starts the three nodes, makes n1 the leader, and writes until the state has its full size and the log has
 * been compacted. `maxRetainedBytes` caps the log that a node retains, by default far above what a test
 * writes.
 */
export const make = Effect.fnUntraced(function* (kind: Kind, maxRetainedBytes: number = 1024 * MiB) {
  const clock = yield* Clock.Clock
  const setTimer = (yield* Timers)!
  const network = yield* MemoryTransport.make

  /** The link to n3. A test slows it down by assigning to the first two fields. */
  const link = {
    mibPerSecond: Infinity,
    /**
     * Each byte of a snapshot takes as long as this many others, so that a small state acts like a large one.
     */
    snapshotWeight: 1,
    /** When the link will have carried all messages that were sent so far. */
    freeAtMillis: 0
  }
  /** What has happened since the start, including the writes of the set-up. */
  const seen = {
    /** The ids of the snapshots of which n3 was sent at least one chunk. */
    snapshots: new Set<string>(),
    /** The size of all messages that were sent to n3. */
    sentBytes: 0,
    /**
     * How often a leader has read a page of compacted entries from its storage, for a peer that is behind.
     */
    pages: 0,
    /** The largest size that n1's log has had in memory. */
    maxLogBytes: 0,
    /** The warnings of all nodes. */
    warnings: [] as Array<string>
  }

  /** The deliveries of the messages that are on the link, oldest first. */
  const pendingDeliveries: Array<() => void> = []
  /** Calls `deliver` a millisecond after the link has carried this message and all earlier ones. */
  const sendSlowly = (message: RaftMessage, deliver: () => void): boolean => {
    const nowMillis = clock.currentTimeMillisUnsafe()
    const bytes = encodedBytes(message)
    const isSnapshotChunk = message._tag === "InstallSnapshot"
    if (isSnapshotChunk) seen.snapshots.add(message.snapshot.id)
    seen.sentBytes += bytes

    const weightedBytes = isSnapshotChunk ? bytes * link.snapshotWeight : bytes
    const transferMillis = (1000 * weightedBytes) / MiB / link.mibPerSecond
    link.freeAtMillis = Math.max(link.freeAtMillis, nowMillis) + transferMillis
    // Each timer delivers the oldest message, so the order does not depend on which timer fires first.
    pendingDeliveries.push(deliver)
    setTimer(link.freeAtMillis - nowMillis + 1, () => pendingDeliveries.shift()!())
    // The link accepts every message.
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
  const logs = LogCapture.make({
    onEntry: ({ level, text }) => {
      if (level === "Warn") seen.warnings.push(text)
    }
  })
  /** Connects a node to the network, and records in `seen` what it does. */
  const observers = Layer.mergeAll(
    Layer.succeed(RaftTransport, transport),
    logs.layer,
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
  /** Starts a node with the disk that it had before, or else with an empty one. */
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
  /** The node with this id, as it was last started. */
  const at = (nodeId: string) => running.get(nodeId)!
  let writeCount = 0
  const writeNextKey = Effect.suspend(() => {
    const key = writeCount % keyCount
    writeCount += 1
    return at("n1").write(key)
  })
  /** Writes `mib` MiB through n1, one command after another, and no faster than `mibPerSecond`. */
  const write = (mib: number, mibPerSecond = 20) => {
    const pauseMillis = 1000 / commandsPerMiB / mibPerSecond
    // `times` does not count the first run.
    return Effect.repeat(Effect.delay(writeNextKey, pauseMillis), { times: mib * commandsPerMiB - 1 })
  }

  // Start the nodes, wait for the election, and move the leadership to n1.
  yield* Effect.forEach(Object.keys(members), start, { concurrency: "unbounded" })
  yield* Effect.sleep("2 seconds")
  const { leader } = yield* at("n1").node.status
  yield* at(leader!).node.transferLeadership({ to: "n1" })
  // A new store takes a snapshot when it switches to its latest version. n3 gets that if it was a moment
  // behind.
  seen.snapshots.clear()

  // Write enough for the log to be compacted.
  yield* write(kind === kinds["an engine of unknown size"] ? 20 : 10)
  yield* Effect.sleep("1 second")
  return {
    at,
    link,
    seen,
    start,
    write,
    /** Stops a node in an orderly way. Its disk stays. */
    stop: (nodeId: string) => Effect.suspend(() => Scope.close(at(nodeId).scope, Exit.void)),
    /** Discards a stopped node's disk, so that it next starts with an empty one. */
    empty: (nodeId: string) => Effect.sync(() => disks.delete(nodeId)),
    /** The state of health that n3 itself reports, such as "Healthy". */
    healthOfN3: Effect.suspend(() => Effect.map(at("n3").node.status, ({ health }) => health.state)),
    /** The entry for n3 in the status of n1, which must be the leader. */
    peer: Effect.suspend(() =>
      Effect.map(at("n1").node.status, ({ peers }) => peers.find(({ nodeId }) => nodeId === "n3")!)
    )
  }
})

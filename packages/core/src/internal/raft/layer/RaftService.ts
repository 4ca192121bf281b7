/**
 * The public `Raft` service: a node of this floor alone, whose application is a queue that the user reads (see ApplyChannel).
 */
import * as Effect from "effect/Effect"
import * as Queue from "effect/Queue"
import * as Scope from "effect/Scope"
import * as SubscriptionRef from "effect/SubscriptionRef"
import { InvalidOptions } from "../../../RaftConfig.ts"
import { CommandTooLarge, InvalidArgument } from "../errors/Calls.ts"
import { type ReasonGroup, toRaftError } from "../errors/RaftError.ts"
import type { Reason } from "../errors/Reason.ts"
import * as Reads from "../calls/Reads.ts"
import * as RaftLog from "../consensus/RaftLog.ts"
import type { NodeStopped } from "../errors/Stops.ts"
import type { NoLeader, NotLeader, Overloaded } from "../errors/Unavailable.ts"
import type { EntryId } from "../model/LogEntry.ts"
import * as LogIndex from "../model/LogIndex.ts"
import { ResolvedConfig } from "../model/ResolvedConfig.ts"
import * as Recovery from "../node/Recovery.ts"
import * as Supervisor from "../node/Supervisor.ts"
import { findWriter, type StoreOwner } from "../ports/RaftStorage.ts"
import * as Raft from "../Raft.ts"
import * as Snapshotter from "../snapshots/Snapshotter.ts"
import * as Administration from "./Administration.ts"
import * as ApplyChannel from "./ApplyChannel.ts"
import { validate } from "./Arguments.ts"
import * as NodeMetrics from "./NodeMetrics.ts"
import * as NodeOptions from "./NodeOptions.ts"
import * as TransferOnShutdown from "./TransferOnShutdown.ts"

/**
 * Why the method `start` has not appended a command.
 *
 * @category errors
 * @since 0.1.0
 */
export type StartReason =
  | NotLeader
  | Overloaded
  | ReasonGroup<InvalidArgument | CommandTooLarge>
  | NodeStopped

/**
 * Why `snapshot` has not taken a snapshot.
 *
 * @category errors
 * @since 0.1.0
 */
export type SnapshotReason = ReasonGroup<InvalidArgument> | NodeStopped

/**
 * Why `readIndex` has no index.
 *
 * @category errors
 * @since 0.1.0
 */
export type ReadIndexReason = NoLeader | Overloaded | NodeStopped

/** Starts a node, which runs until the Scope closes or the node fails. */
export const make = Effect.fnUntraced(function* (given: NodeOptions.NumericOptions) {
  const options = yield* NodeOptions.check(given, NodeOptions.schemas, (config) =>
    ResolvedConfig.makeEffect(config)
  )
  const run = Effect.gen(function* () {
    const supervisor = yield* Supervisor.make(options.nodeId)
    const stored = yield* Scope.provide(openStore(options), supervisor.scope)
    const raft = yield* Raft.make(
      { ...options, ...stored, machines: [], readsWaitUntil: "Confirmed" },
      supervisor
    )
    const channel = yield* ApplyChannel.make
    yield* Raft.start(raft, channel.application)
    // The applier's own index includes the messages of its batch that the service has not taken yet.
    const appliedIndex = () => SubscriptionRef.getUnsafe(raft.node.applied)
    const metrics = { appliedIndex, snapshotBytes: raft.snapshotter.sizeBytes, queued: () => 0 }
    yield* NodeMetrics.register(raft, metrics)
    yield* Effect.addFinalizer((exit) => TransferOnShutdown.run(raft, exit))

    const start = makeStart(raft)
    const snapshot = makeSnapshot(raft, channel.deliveredIndex)
    return {
      ...Administration.make(raft, metrics, options.attributes, yield* Effect.context()),
      start: (command: Uint8Array) => toRaftError<EntryId, StartReason>(start(command)),
      applyCh: Queue.asDequeue(channel.queue),
      snapshot: (index: number, bytes: Uint8Array) =>
        toRaftError<void, SnapshotReason>(snapshot(index, bytes)),
      readIndex: toRaftError<LogIndex.LogIndex, ReadIndexReason>(makeReadIndex(raft))
    }
  })
  return yield* NodeMetrics.withAttributes(options, run)
})

const openStore = Effect.fnUntraced(function* ({ clusterName, groupId, nodeId }: StoreOwner) {
  const store = yield* Recovery.openStore({ clusterName, groupId, nodeId })
  const { identity, snapshot } = store.recovered
  if (findWriter(store.recovered) === "Machines") {
    const names = identity?.machines?.map(({ name }) => name).join(", ") ?? "from a backup"
    const detail =
      `it has data of state machines (${names}), which a service on Raft.layer cannot read. ` +
      "The data is intact. Use a different directory, or start a node with those machines on it"
    return yield* new InvalidOptions({ option: "directory", detail })
  }
  const prepared: Recovery.Prepared = {
    snapshot,
    committed: 0,
    identity: { machines: [] },
    needsCheck: false
  }
  return { store, prepared }
})

const makeStart =
  ({ calls, node }: Raft.Raft) =>
  (given: Uint8Array) =>
    Effect.flatMapEager(validate("start", { command: given }), ({ command }) => {
      const maxBytes = node.config.maxCommandBytes
      if (command.byteLength > maxBytes)
        return Effect.fail(new CommandTooLarge({ bytes: command.byteLength, maxBytes }))
      // The copy lets the caller reuse its buffer.
      return Effect.map(
        calls.start({ kind: "Command", payload: new Uint8Array(command) }),
        ({ index, term }) => ({ index, term })
      )
    })

const makeSnapshot = ({ node, snapshotter }: Raft.Raft, deliveredIndex: () => number) => {
  /** The index of the last snapshot that was handed in, which may not be durable yet. */
  let savedIndex = LogIndex.zero

  const save = (index: LogIndex.LogIndex, chunks: ReadonlyArray<Uint8Array>): Reason | undefined => {
    const { configurations, contradiction, log, snapshot } = node.state()
    if (index <= Math.max(savedIndex, snapshot?.lastIndex ?? 0)) return undefined
    if (index > deliveredIndex()) {
      const detail = `applyCh has not delivered index ${index} yet. Pass the index of the last message that the service has applied`
      return new InvalidArgument({ method: "snapshot", detail })
    }
    if (contradiction !== undefined) return undefined
    savedIndex = index
    const last = RaftLog.entryAt(log, index)
    const meta = Snapshotter.makeMeta(node.owner.nodeId, node.randomNumber(), configurations, last)
    snapshotter.save({ meta, chunks })
    return undefined
  }

  return (index: number, snapshot: Uint8Array) =>
    Effect.flatMapEager(validate("snapshot", { index, snapshot }), (valid) => {
      // The copy lets the service change its state while the snapshot is written.
      const chunks = copyInChunks(valid.snapshot)
      return Effect.suspend(() => {
        const reason = node.supervisor.stopped() ?? save(valid.index, chunks)
        return reason === undefined ? Effect.void : Effect.fail(reason)
      })
    })
}

const copyInChunks = (bytes: Uint8Array): ReadonlyArray<Uint8Array> => {
  const { chunkBytes } = ApplyChannel
  return Array.from(
    { length: Math.ceil(bytes.byteLength / chunkBytes) },
    (_, at) => new Uint8Array(bytes.subarray(at * chunkBytes, (at + 1) * chunkBytes))
  )
}

const makeReadIndex = ({ calls, node, statusWatch }: Raft.Raft) => {
  const reading = {
    state: node.state,
    nowMillis: node.nowMillis,
    stopped: node.supervisor.stopped,
    nextStatus: statusWatch.next,
    confirmRead: calls.confirmRead
  }
  const confirm = () => Reads.confirmAtNextLeader(reading, { mayUseLease: false }, node.nowMillis())
  return Effect.suspend(confirm)
}

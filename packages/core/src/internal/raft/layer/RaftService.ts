/**
 * The public `Raft` service: a bare Raft node whose application is a queue that the user reads (see
 * ApplyChannel).
 */
import * as Effect from "effect/Effect"
import * as Queue from "effect/Queue"
import { CommandTooLarge, InvalidArgument } from "../errors/CallErrors.ts"
import { assertReasons, type ReasonGroup, toRaftError } from "../errors/RaftError.ts"
import * as Reads from "../calls/Reads.ts"
import * as RaftLog from "../consensus/RaftLog.ts"
import type { NodeStopped } from "../errors/Stops.ts"
import { type NoLeader, NotLeader, Overloaded } from "../errors/Unavailable.ts"
import * as LogIndex from "../model/LogIndex.ts"
import type * as Raft from "../Raft.ts"
import { chunkBytes } from "../snapshots/SnapshotRestorer.ts"
import * as Snapshotter from "../snapshots/Snapshotter.ts"
import * as ApplyChannel from "./ApplyChannel.ts"
import { validate } from "./Arguments.ts"
import * as BareNode from "./BareNode.ts"
import type * as NodeOptions from "./NodeOptions.ts"

/**
 * Why `start` did not append a command.
 *
 * @since 0.1.0
 * @category errors
 */
export type StartReason =
  | NotLeader
  | Overloaded
  | ReasonGroup<InvalidArgument | CommandTooLarge>
  | NodeStopped

/**
 * Why `snapshot` did not take a snapshot.
 *
 * @since 0.1.0
 * @category errors
 */
export type SnapshotReason = ReasonGroup<InvalidArgument> | NodeStopped

/**
 * Why `readIndex` failed.
 *
 * @since 0.1.0
 * @category errors
 */
export type ReadIndexReason = NoLeader | Overloaded | NodeStopped

/** Starts a node, which runs until the Scope closes or the node fails. */
export const make = (options: NodeOptions.NumericOptions) =>
  BareNode.start(options, {
    readsWaitUntil: "Confirmed",
    checkStore: ({ snapshot }) =>
      snapshot?.ownFileBytes === undefined
        ? Effect.undefined
        : BareNode.refuseDirectory(
            "it contains the log of an OnDiskRaft, whose state is in a storage engine. The data is intact. Use a different directory, or start OnDiskRaft.layer on it"
          ),
    make: Effect.fnUntraced(function* (raft: Raft.Raft) {
      const channel = yield* ApplyChannel.make
      const start = makeStart(raft)
      const snapshot = makeSnapshot(raft, channel.deliveredIndex)
      const observed = BareNode.observe(raft)
      const confirm = () =>
        Reads.confirmAtNextLeader<Reads.ReadFailure>(observed, { mayUseLease: false }, raft.node.nowMillis())
      const methods = {
        start: (command: Uint8Array) => toStartError(start(command)),
        applyCh: Queue.asDequeue(channel.queue),
        snapshot: (index: number, bytes: Uint8Array) =>
          toRaftError<void, SnapshotReason>(snapshot(index, bytes)),
        readIndex: toRaftError<LogIndex.LogIndex, ReadIndexReason>(Effect.suspend(confirm))
      }
      return { application: channel.application, methods }
    })
  })

const toStartError = assertReasons<StartReason>([NotLeader, Overloaded, InvalidArgument, CommandTooLarge])

const makeStart = (raft: Raft.Raft) => (given: Uint8Array) =>
  Effect.flatMapEager(validate("start", { command: given }), ({ command }) => {
    const tooLarge = BareNode.checkSize(raft, command)
    if (tooLarge !== undefined) return Effect.fail(tooLarge)
    // The copy lets the caller reuse its buffer.
    return Effect.map(
      raft.calls.start({ kind: "Command", payload: new Uint8Array(command) }),
      ({ index, term }) => ({ index, term })
    )
  })

const makeSnapshot = ({ node, snapshotter }: Raft.Raft, deliveredIndex: () => number) => {
  /** The index of the last snapshot that the service supplied, which may not be durable yet. */
  let savedIndex = LogIndex.zero

  const save = (index: LogIndex.LogIndex, chunks: ReadonlyArray<Uint8Array>): InvalidArgument | undefined => {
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
  return Array.from(
    { length: Math.ceil(bytes.byteLength / chunkBytes) },
    (_, at) => new Uint8Array(bytes.subarray(at * chunkBytes, (at + 1) * chunkBytes))
  )
}

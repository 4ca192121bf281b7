/**
 * Writes snapshots of this node's state machine to disk (paper, section 7: each server takes its own).
 *
 * The applier requests a snapshot after a batch of entries. The state machine returns a cheap view that later
 * commands do not change, so writing it does not block anything. Only one snapshot is written at a time. If that
 * fails, a later state is written after a pause (see FailedSnapshots).
 */
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Queue from "effect/Queue"
import type { ResolvedConfig } from "../model/ResolvedConfig.ts"
import { messageOf } from "../../RaftError.ts"
import * as RaftMetrics from "../trace/RaftMetrics.ts"
import type { SnapshotStore } from "../ports/RaftStorage.ts"
import * as Configurations from "../consensus/Configurations.ts"
import type { SnapshotTaken } from "../consensus/Event.ts"
import * as RaftLog from "../consensus/RaftLog.ts"
import type { EntryId } from "../model/LogEntry.ts"
import * as LogIndex from "../model/LogIndex.ts"
import type { NodeId } from "../model/NodeId.ts"
import type { SnapshotMeta } from "../model/Snapshot.ts"
import * as FailedSnapshots from "./FailedSnapshots.ts"
import * as TimeSlice from "../model/TimeSlice.ts"

/**
 * The size of the log at which a snapshot is due. Frequent snapshots write more to the disk; a long log takes more
 * memory, and more time when the node starts. Up to eight times `snapshotAtLeastBytes` the log may become six times
 * as large as the snapshot, so that snapshots add a sixth to the written bytes. Beyond that it may be twice as large,
 * which adds half.
 */
const bytesUntilDue = (config: ResolvedConfig, snapshotBytes: number): number => {
  const { snapshotAtLeastBytes: least, snapshotEveryBytes: most } = config
  return Math.min(most, Math.max(least, Math.min(6 * snapshotBytes, 8 * least), 2 * snapshotBytes))
}

/**
 * The same while there are no writes: half the size of the snapshot. So an idle node writes at most twice as many
 * bytes as clients had written.
 */
const bytesUntilDueWhenIdle = (config: ResolvedConfig, snapshotBytes: number): number =>
  Math.min(bytesUntilDue(config, snapshotBytes), Math.max(config.snapshotAtLeastBytes, snapshotBytes / 2))

/** Index, term and timestamp of an applied entry. */
export interface AppliedEntry extends EntryId {
  readonly timestampMillis: number
}

/** The state machine's state after the entry `lastEntry`. */
export interface AppliedState {
  readonly log: RaftLog.RaftLog
  readonly lastEntry: AppliedEntry
  /** Captures the current state. */
  readonly snapshot: () => ReplicaSnapshot
}

interface Taken {
  readonly meta: SnapshotMeta
  readonly chunks: Iterable<Uint8Array>
}

export interface Snapshotter {
  /** Takes a snapshot of this state if one is due and none is being written. */
  readonly consider: (state: AppliedState) => void
  /** The same for a state that has not changed for a while. */
  readonly considerIdle: (state: AppliedState) => void
  /** Whether a snapshot is being written, or the pause after a failed one has not ended. */
  readonly isBusy: () => boolean
  /** A leader's snapshot was installed, so the next own snapshot is counted from its end. */
  readonly startAfter: (index: LogIndex.LogIndex) => void
  /** The state was restored from a snapshot of this size. */
  readonly restored: (snapshotBytes: number) => void
  /** The size of the newest snapshot. */
  readonly sizeBytes: () => number
  readonly run: Effect.Effect<never>
}

export const make = (options: {
  readonly config: ResolvedConfig
  readonly store: Pick<SnapshotStore, "writer">
  readonly nowMillis: () => number
  /** The last index of the newest snapshot on disk. */
  readonly lastIndex: LogIndex.LogIndex
  /** The metadata for a snapshot of the current state. */
  readonly describe: (lastEntry: AppliedEntry, snapshot: ReplicaSnapshot) => SnapshotMeta
  readonly onTaken: (event: SnapshotTaken) => void
  /** The size of a state on disk, whose snapshots are empty. */
  readonly sizeBytes?: (() => number) | undefined
}): Effect.Effect<Snapshotter> =>
  Effect.gen(function* () {
    const { config, store } = options
    const inbox = yield* Queue.dropping<Taken>(1)
    const failures = FailedSnapshots.make("Take")
    let lastIndex = options.lastIndex
    /** The size of the newest snapshot. */
    let snapshotBytes = 0
    const sizeBytes = options.sizeBytes ?? (() => snapshotBytes)
    let isBusy = false

    const isDue = ({ log, lastEntry: { index } }: AppliedState, dueBytes: number): boolean =>
      index - lastIndex >= config.snapshotEveryEntries ||
      RaftLog.bytesBetween(log, LogIndex.plus(lastIndex, 1), index) >= dueBytes

    const consider = (state: AppliedState, dueBytes: number): void => {
      if (isBusy || !isDue(state, dueBytes)) return
      const { log, lastEntry } = state
      // The entry is no longer in the log, because a leader's snapshot has been installed and will replace this state.
      if (lastEntry.index <= log.base.index) return
      const snapshot = state.snapshot()
      const taken = { meta: options.describe(lastEntry, snapshot), chunks: snapshot.chunks }
      isBusy = Queue.offerUnsafe(inbox, taken)
    }

    /**
     * A single generator function for all snapshots. V8 keeps everything that a new `function*` closure references
     * until a major collection, which would be every snapshot since then.
     */
    const write = Effect.fnUntraced(
      function* ({ meta, chunks }: Taken) {
        const writer = yield* store.writer({ meta, purpose: "Take" })
        let written = 0
        let beganMillis = options.nowMillis()
        for (const chunk of encoded(chunks)) {
          const encodingMillis = options.nowMillis() - beganMillis
          yield* writer.write(chunk)
          written += chunk.byteLength
          yield* TimeSlice.restAfter(encodingMillis)
          beganMillis = options.nowMillis()
        }
        yield* writer.commit
        snapshotBytes = written
        lastIndex = LogIndex.max(lastIndex, meta.lastIndex)
        failures.onSuccess()
        options.onTaken({ _tag: "SnapshotTaken", snapshot: meta })
      },
      Effect.scoped,
      Effect.trackDuration(RaftMetrics.snapshotSeconds, Duration.toSeconds),
      Effect.catchDefect((defect) =>
        defect instanceof UnencodableState ? Effect.fail(defect) : Effect.die(defect)
      )
    )

    const takeNext = Queue.take(inbox).pipe(
      Effect.flatMap((taken) => Effect.catch(write(taken), failures.onFailure)),
      Effect.map(() => {
        isBusy = false
      })
    )

    return {
      consider: (state) => consider(state, bytesUntilDue(config, sizeBytes())),
      considerIdle: (state) => consider(state, bytesUntilDueWhenIdle(config, sizeBytes())),
      isBusy: () => isBusy,
      startAfter: (index) => {
        lastIndex = LogIndex.max(lastIndex, index)
      },
      restored: (bytes) => {
        snapshotBytes = bytes
      },
      sizeBytes,
      run: Effect.forever(takeNext, { disableYield: true })
    }
  })

/** The state machine threw while it encoded its state. Every node has the same problem. */
class UnencodableState extends Error {
  override get message() {
    return (
      `the state does not match its schema: ${messageOf(this.cause)}. Propose a command that repairs the state, ` +
      "or give the machine a new version"
    )
  }
}

function* encoded(chunks: Iterable<Uint8Array>): Generator<Uint8Array> {
  try {
    yield* chunks
  } catch (cause) {
    throw new UnencodableState(undefined, { cause })
  }
}

/** How long no entry must have been applied before an idle snapshot. */
const idleMillis = 1000

export interface Options {
  readonly applier: {
    readonly appliedIndex: () => LogIndex.LogIndex
    /** Waits until an entry after `index` is applied. */
    readonly appliedBeyond: (index: LogIndex.LogIndex) => Effect.Effect<unknown>
  }
  readonly snapshotter: Pick<Snapshotter, "isBusy">
  /** Called when a snapshot of the current state should be considered. */
  readonly onIdle: () => void
}

/**
 * Takes a snapshot when the node becomes idle. With many writes, snapshots are rare, because each one writes the
 * whole state. When writes have stopped, the disk is free, and a snapshot instead of a long log saves memory and
 * makes the next start three times as fast.
 */
export const runIdle = ({ applier, onIdle, snapshotter }: Options): Effect.Effect<never> =>
  Effect.gen(function* () {
    let seen = LogIndex.zero
    while (true) {
      yield* applier.appliedBeyond(seen)
      // A snapshot that begins here may fail, and is then considered again.
      do {
        do {
          seen = applier.appliedIndex()
          yield* Effect.sleep(idleMillis)
        } while (applier.appliedIndex() > seen || snapshotter.isBusy())
        onIdle()
      } while (snapshotter.isBusy())
    }
  })

/**
 * Whether this node knows the members at `lastEntry`. A node that joined later may have the log from its beginning,
 * where no configuration names the bootstrap members.
 */
export const hasMembershipAt = (
  configurations: Configurations.Configurations,
  { index }: AppliedEntry
): boolean => Configurations.at(configurations, index).voters.length > 0

/** The id of a snapshot, which `number` makes unique. */
export const idOf = (nodeId: NodeId, index: number, number: number): string =>
  `${nodeId}-${index}-${number.toString(36)}`

/** The metadata of a snapshot. */
export const makeMeta = (
  nodeId: NodeId,
  number: number,
  configurations: Configurations.Configurations,
  { index, term, timestampMillis }: AppliedEntry,
  { machineVersion, sessionBytes, signatureHash, termStartMillis, uptimeMillis }: ReplicaSnapshot
): SnapshotMeta => ({
  id: idOf(nodeId, index, number),
  lastIndex: index,
  lastTerm: term,
  lastTimestampMillis: timestampMillis,
  termStartMillis,
  ...(uptimeMillis === 0 ? undefined : { uptimeMillis }),
  membership: Configurations.at(configurations, index),
  ...(sessionBytes === 0 ? undefined : { sessionBytes }),
  ...(machineVersion === 0 ? undefined : { machineVersion }),
  ...(signatureHash === undefined ? undefined : { signatureHash })
})

/** A snapshot of the state machine and the sessions, which later entries do not change. */
export interface ReplicaSnapshot {
  /** The timestamp of the first entry of the last entry's term. */
  readonly termStartMillis: number
  /** The clock for leases at the last entry. */
  readonly uptimeMillis: number
  /** The number of bytes at the beginning that contain the sessions. */
  readonly sessionBytes: number
  readonly machineVersion: number
  readonly signatureHash?: number | undefined
  readonly chunks: Iterable<Uint8Array>
}

/**
 * Makes a node of a test cluster treat any state machine as a database, with its state in the simulated files
 * of a `DatabaseDisk`. This tests the node's code for databases (commits, flushes, copies and installations)
 * without real files. A cluster needs both halves: {@link disks} passes the faults of a node's disk on to its
 * files, and {@link machines} connects a state machine to them.
 *
 * The state itself stays in memory, in the state machine's backend. Each commit of the files stores a
 * snapshot of it. When a node opens the files or installs a copy, the backend is restored from that
 * snapshot.
 */
import type { StoreOwner } from "@effect-raft/core/RaftStorage"
import { type Machine, intercept, type StateBackend } from "@effect-raft/core/unstable"
import * as Bytes from "effect/Bytes"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import type { FaultyDisk } from "./FaultyDisk.ts"
import type { Directory } from "./DatabaseDirectory.ts"
import type { Format, DatabaseDisk } from "./DatabaseDisk.ts"

/** The share of requested write failures that hit the log. The others hit the database's files. */
const logFailureShare = 0.4

/**
 * Wraps the disks of the logs, so that each store has a directory in `databases`, and the faults of a disk
 * affect that directory too.
 */
export const disks = (logs: FaultyDisk, databases: DatabaseDisk): FaultyDisk => {
  const directoryOf = ({ clusterName, nodeId }: StoreOwner) =>
    databases.directory(`state:${clusterName}/${nodeId}`)
  const changeBoth = (
    owner: StoreOwner,
    changeFiles: (directory: Directory) => void,
    changeLog: Effect.Effect<void>
  ) =>
    Effect.suspend(() => {
      changeFiles(directoryOf(owner))
      return changeLog
    })
  return {
    ...logs,
    storage: {
      open: (owner) =>
        Effect.suspend(() => {
          const directory = directoryOf(owner)
          // A node opens its store before its database, so this is where a start after a crash begins.
          directory.hasPower = true
          return Effect.map(logs.storage.open(owner), (store) => ({ ...store, directory: directory.name }))
        })
    },
    crash: (owner, fate = "Lost") => changeBoth(owner, (files) => files.crash(fate), logs.crash(owner, fate)),
    wipe: (owner) => changeBoth(owner, (files) => files.wipe(), logs.wipe(owner)),
    setWriteLatency: (owner, latency) =>
      changeBoth(
        owner,
        (files) => {
          files.latencyMillis = Duration.toMillis(latency)
        },
        logs.setWriteLatency(owner, latency)
      ),
    hang: (owner) => changeBoth(owner, (files) => files.hang(), logs.hang(owner)),
    release: (owner) => changeBoth(owner, (files) => files.release(), logs.release(owner)),
    repair: (owner) => changeBoth(owner, (files) => files.repair(), logs.repair(owner)),
    failNextWrite: (owner, fate) =>
      Effect.suspend(() => {
        const directory = directoryOf(owner)
        if (directory.rng.happens(logFailureShare)) return logs.failNextWrite(owner, fate)
        directory.failsNext = true
        return Effect.void
      })
  }
}

/**
 * The object that the open files take for their state. It only links them to the backend that has the real
 * state.
 */
interface Link {
  /**
   * Tells the files that an entry is about to be applied, so that they can check whether that is allowed now.
   */
  readonly beforeChange: () => void
  /** The snapshot that the files have recovered or installed, until the backend has been restored from it. */
  pendingSnapshot: Uint8Array | undefined
  /** Takes a snapshot of the backend. It is set when the backend adopts this link. */
  takeSnapshot: () => Iterable<Uint8Array>
}

/**
 * Returns the same state machines, but with one of them changed to keep its state in `databases`. A node can
 * have only one database, so that is the machine that already has a `databasePort`, or else the first. The
 * nodes need the storage of {@link disks}.
 */
export const machines = (all: ReadonlyArray<Machine>, databases: DatabaseDisk): ReadonlyArray<Machine> => {
  const selected = all.find(({ databasePort }) => databasePort !== undefined) ?? all[0]
  return all.map((machine) =>
    machine === selected
      ? intercept({ ...machine, databasePort: databases.databasePort(format) }, linkToFiles)
      : machine
  )
}

const headerBytes = 4

/**
 * A commit is a header with the total length, followed by the state machine's snapshot. The length lets
 * `decode` refuse bytes that are cut off. It cannot decode the snapshot itself for that, because it doesn't
 * know which version of the state machine wrote it.
 */
const format: Format<Link> = {
  initial: (beforeChange) => ({ beforeChange, pendingSnapshot: undefined, takeSnapshot: () => [] }),
  encode: ({ pendingSnapshot, takeSnapshot }) => {
    // While a snapshot is pending, the backend does not have the files' state yet.
    const chunks = pendingSnapshot === undefined ? takeSnapshot() : [pendingSnapshot]
    const bytes = Bytes.concat([new Uint8Array(headerBytes), ...chunks])
    viewOf(bytes).setUint32(0, bytes.byteLength)
    return bytes
  },
  decode: (bytes) => {
    if (viewOf(bytes).getUint32(0) !== bytes.byteLength) throw new Error("the state has the wrong length")
    return (link) => {
      link.pendingSnapshot = bytes.subarray(headerBytes)
    }
  }
}

const viewOf = (bytes: Uint8Array) => new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength)

/**
 * Replaces two functions of a backend. A node calls `adopt` to make the backend continue with the state of
 * its files, which here means restoring the link's pending snapshot. Both functions throw if the node gets
 * the order of these steps wrong.
 */
const linkToFiles = (backend: StateBackend): Pick<StateBackend, "adopt" | "beforeEntry"> => {
  /** Set by the first `adopt`. It stays `undefined` if the node keeps this state machine without files. */
  let link: Link | undefined
  return {
    adopt: (state, origin) => {
      link = state as Link
      link.takeSnapshot = backend.snapshot
      // A node first adopts newly opened files as if they were at index 0. If they have a commit, it adopts
      // them again with the index and version of that commit, which the restore needs.
      if (origin.index === 0) return
      if (link.pendingSnapshot === undefined)
        throw new Error(`the files were not replaced for index ${origin.index}`)
      restoreFrom(backend, [link.pendingSnapshot], origin)
      link.pendingSnapshot = undefined
    },
    beforeEntry: (from, to, isPresent) => {
      if (link?.pendingSnapshot !== undefined)
        throw new Error("an entry is applied to files whose position the node ignores")
      link?.beforeChange()
      backend.beforeEntry?.(from, to, isPresent)
    }
  }
}

/**
 * Restores a backend from all chunks of a snapshot at once. `origin` is the log index at which the snapshot
 * was taken, and the version of the state machine at that index.
 */
export const restoreFrom = (
  target: Pick<StateBackend, "restore">,
  chunks: Iterable<Uint8Array>,
  origin = { index: 0, version: 0 }
): void => {
  const restoring = target.restore(origin)
  for (const chunk of chunks) restoring.add(chunk)
  restoring.finish()
}

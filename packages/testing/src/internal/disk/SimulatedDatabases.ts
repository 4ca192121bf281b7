/**
 * Keeps the state of any machine in the simulated files of a `DatabaseDisk`, which share the faults of the
 * node's disk. The machine's snapshots are the contents of the files.
 */
import type { StoreOwner } from "@effect-raft/core/RaftStorage"
import { type Machine, intercept, type StateBackend } from "@effect-raft/core/unstable"
import * as Bytes from "effect/Bytes"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import type { FaultyDisk } from "./FaultyDisk.ts"
import type { Directory, Format, DatabaseDisk } from "./DatabaseDisk.ts"

/** The disks, whose stores now have a directory in `states`. */
export const disks = (disk: FaultyDisk, states: DatabaseDisk): FaultyDisk => {
  const directoryOf = ({ clusterName, nodeId }: StoreOwner) =>
    states.directory(`state:${clusterName}/${nodeId}`)
  const both = (owner: StoreOwner, change: (directory: Directory) => void, ofLog: Effect.Effect<void>) =>
    Effect.suspend(() => {
      change(directoryOf(owner))
      return ofLog
    })
  return {
    ...disk,
    storage: {
      open: (owner) =>
        Effect.suspend(() => {
          const directory = directoryOf(owner)
          directory.hasPower = true
          return Effect.map(disk.storage.open(owner), (store) => ({ ...store, directory: directory.name }))
        })
    },
    crash: (owner, fate = "Lost") => both(owner, (files) => files.crash(fate), disk.crash(owner, fate)),
    wipe: (owner) => both(owner, (files) => files.wipe(), disk.wipe(owner)),
    setWriteLatency: (owner, latency) =>
      both(
        owner,
        (files) => (files.latencyMillis = Duration.toMillis(latency)),
        disk.setWriteLatency(owner, latency)
      ),
    hang: (owner) => both(owner, (files) => files.hang(true), disk.hang(owner)),
    release: (owner) => both(owner, (files) => files.hang(false), disk.release(owner)),
    repair: (owner) => both(owner, (files) => files.repair(), disk.repair(owner)),
    failNextWrite: (owner, fate) =>
      Effect.suspend(() => {
        const directory = directoryOf(owner)
        if (directory.rng.happens(0.4)) return disk.failNextWrite(owner, fate)
        directory.failsNext = true
        return Effect.void
      })
  }
}

/** What connects open files and the running copy of the machine. */
interface Link {
  readonly beforeChange: () => void
  /** The snapshot that the files were opened or replaced with, until the node has adopted it. */
  loaded: Uint8Array | undefined
  snapshot: () => Iterable<Uint8Array>
}

/**
 * The machines, of which one has its state in `states`: the one that has `databasePort`, or else the first.
 * Their nodes need the storage of {@link disks}.
 */
export const machines = (all: ReadonlyArray<Machine>, states: DatabaseDisk): ReadonlyArray<Machine> => {
  const selected = all.find(({ databasePort }) => databasePort !== undefined) ?? all[0]
  return all.map((machine) =>
    machine === selected
      ? intercept({ ...machine, databasePort: states.databasePort(format) }, linkToFiles)
      : machine
  )
}

const format: Format<Link> = {
  initial: (beforeChange) => ({ beforeChange, loaded: undefined, snapshot: () => [] }),
  // The length comes first, so that bytes that are cut off are noticed without the version of the machine.
  encode: ({ loaded, snapshot }) => {
    const bytes = Bytes.concat([
      new Uint8Array(lengthBytes),
      ...(loaded === undefined ? snapshot() : [loaded])
    ])
    viewOf(bytes).setUint32(0, bytes.byteLength)
    return bytes
  },
  decode: (bytes) => {
    if (viewOf(bytes).getUint32(0) !== bytes.byteLength) throw new Error("the state has the wrong length")
    return (link) => void (link.loaded = bytes.subarray(lengthBytes))
  }
}

const lengthBytes = 4

const viewOf = (bytes: Uint8Array) => new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength)

const linkToFiles = (backend: StateBackend): Pick<StateBackend, "adopt" | "beforeEntry"> => {
  let link: Link | undefined
  return {
    adopt: (state, origin) => {
      link = state as Link
      link.snapshot = backend.snapshot
      // A node first adopts the files as index 0, and learns their position later.
      if (origin.index === 0) return
      if (link.loaded === undefined) throw new Error(`the files were not replaced for index ${origin.index}`)
      restoreFrom(backend, [link.loaded], origin)
      link.loaded = undefined
    },
    beforeEntry: (from, to, isPresent) => {
      if (link?.loaded !== undefined)
        throw new Error("an entry is applied to files whose position the node ignores")
      link?.beforeChange()
      backend.beforeEntry?.(from, to, isPresent)
    }
  }
}

/** Restores a state from a complete snapshot. */
export const restoreFrom = (
  target: Pick<StateBackend, "restore">,
  chunks: Iterable<Uint8Array>,
  origin = { index: 0, version: 0 }
): void => {
  const restoring = target.restore(origin)
  for (const chunk of chunks) restoring.add(chunk)
  restoring.finish()
}

/**
 * The write-ahead log for the simulator: the real `FileStorage` of each node on in-memory files, with power
 * failures, torn writes, and fsyncs that are slow, hang or fail.
 *
 * Segments and chunks are small, so that a short run uses many of them. A crash with the fate "Lost" is a
 * power failure, after which a random part of the unsynced bytes and names survives. With the fate "Kept"
 * only the process exits, and a later power failure can still lose unsynced data. At each start the contents
 * are compared with what was acknowledged.
 *
 * This module needs `@effect-raft/testing`, which is an optional peer dependency.
 *
 * @since 0.1.0
 */
import type { StorageError, StoreOwner } from "@effect-raft/core/RaftStorage"
import * as Faults from "@effect-raft/testing/Faults"
import { type Rng, makeRng } from "@effect-raft/testing/Faults"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import * as FileStore from "./internal/FileStore.ts"
import type { LogDirectory, LogFile, LogFileSystem } from "./internal/fs/LogFileSystem.ts"
import * as MemoryLogFileSystem from "./internal/testing/MemoryLogFileSystem.ts"
import type { RestartOptions } from "./internal/testing/MemoryLogFileSystem.ts"
import * as SegmentHeader from "./internal/log/SegmentHeader.ts"

/** The machine of a node. */
interface Machine {
  readonly rng: Rng
  readonly onEvent: (event: Faults.DiskEvent) => void
  disk: MemoryLogFileSystem.MemoryLogFileSystem
  gate: Latch.Latch
  isHanging: boolean
  /** The usual duration of an fsync. */
  readonly fsyncMillis: number
  /** The current duration of an fsync, if it is longer. */
  latencyMillis: number
}

/**
 * Makes the disks of a run. Pass it to `RaftTest.simulate` as the option `disks`.
 *
 * @since 0.1.0
 * @category constructors
 */
export const make: Faults.MakeDisk = ({ onEvent, seed }) => {
  const machines = new Map<string, Machine>()
  const options = drawOptions(seed)

  const machineOf = ({ clusterName, groupId, nodeId }: StoreOwner): Machine => {
    const name = `${clusterName}/${groupId}/${nodeId}`
    const known = machines.get(name)
    if (known !== undefined) return known
    const machine = newMachine(`${seed}/disk/${name}`, onEvent)
    machines.set(name, machine)
    return machine
  }

  const change = (owner: StoreOwner, f: (machine: Machine) => void) => Effect.sync(() => f(machineOf(owner)))

  const witness = Faults.makeWitness({
    open: (owner) =>
      Effect.suspend(() => {
        const machine = machineOf(owner)
        if (machine.disk.isPowerOff()) losePower(machine)
        return FileStore.make(filesOf(machine), options)
          .open(owner)
          .pipe(
            Effect.tap(({ recovered }) =>
              Effect.sync(() => recovered.notes.forEach(() => onEvent("tailsCut")))
            )
          )
      })
  })

  return {
    storage: witness.storage,
    crash: (owner, fate = "Lost") => change(owner, (machine) => crash(machine, fate)),
    wipe: (owner) =>
      change(owner, (machine) => {
        crash(machine, "Lost")
        machine.disk = MemoryLogFileSystem.make()
        witness.forget(owner)
      }),
    setWriteLatency: (owner, latency) =>
      change(owner, (machine) => {
        machine.latencyMillis = Duration.toMillis(latency)
      }),
    hang: (owner) =>
      change(owner, (machine) => {
        machine.isHanging = true
        machine.gate.closeUnsafe()
      }),
    release: (owner) => change(owner, release),
    repair: (owner) =>
      change(owner, (machine) => {
        release(machine)
        machine.latencyMillis = 0
        machine.disk.repair()
      }),
    failNextWrite: (owner, fate = "Lost") => change(owner, (machine) => failSoon(machine, fate)),
    durable: (owner) =>
      Effect.sync(() => {
        const { base, blocks, committed, hardState } = witness.acknowledged(owner)
        const snapshot = witness.snapshot(owner)
        const saved = witness.savedIdentity(owner)
        return { hardState, base, blocks: blocks.slice(), committed, snapshot, identity: saved, notes: [] }
      }),
    peek: witness.acknowledged,
    acknowledgedWrites: (owner) => Effect.sync(() => witness.acknowledgedWrites(owner))
  }
}

const newMachine = (seed: string, onEvent: Machine["onEvent"]): Machine => {
  const rng = makeRng(seed)
  return {
    rng,
    onEvent,
    disk: MemoryLogFileSystem.make(),
    gate: Latch.makeUnsafe(true),
    isHanging: false,
    // Only an fsync that takes time can be interrupted by a power failure.
    fsyncMillis: rng.oneOf([0, 1, 5]),
    latencyMillis: 0
  }
}

const drawOptions = (seed: string): FileStore.Options => {
  const rng = makeRng(`${seed}/files`)
  return {
    directory: "/store",
    segmentBytes: rng.oneOf([4_096, 4_096, 8_192, 65_536]),
    snapshotChunkBytes: rng.oneOf([64, 1_000, 65_536])
  }
}

const crash = (machine: Machine, fate: Faults.Fate): void => {
  if (fate === "Kept") machine.disk.kill()
  else losePower(machine)
  // Pending fsyncs continue and then fail.
  const waiting = machine.gate
  machine.gate = Latch.makeUnsafe(!machine.isHanging)
  waiting.openUnsafe()
}

const losePower = ({ rng, disk, onEvent }: Machine): void => {
  const unsyncedBytes = disk.unsyncedBytes()
  const bytes = drawLeftBytes(rng, unsyncedBytes)
  const isTorn = "sectors" in bytes || (bytes.firstBytes > 0 && bytes.firstBytes < unsyncedBytes)
  if (unsyncedBytes > 0 && isTorn) onEvent("tornWrites")
  disk.restart({ bytes, names: drawLeftNames(rng) })
}

/** The unsynced bytes that are left: none, the first ones, or a random set of sectors. */
const drawLeftBytes = (rng: Rng, unsyncedBytes: number): RestartOptions["bytes"] => {
  const salt = rng.next()
  const firstBytes = rng.within([0, rng.oneOf([100, 700, unsyncedBytes])])
  const torn = { firstBytes: Math.min(firstBytes, unsyncedBytes) }
  return rng.oneOf([
    { firstBytes: 0 },
    torn,
    torn,
    { sectors: (sector) => isSpared(salt, `sector ${sector}`) }
  ])
}

const drawLeftNames = (rng: Rng): RestartOptions["names"] => {
  const salt = rng.next()
  return rng.oneOf(["Lost", "Kept", (name: string) => isSpared(salt, name)])
}

const isSpared = (salt: number, what: string): boolean => makeRng(`${salt}/${what}`).happens(0.5)

const release = (machine: Machine): void => {
  machine.isHanging = false
  machine.gate.openUnsafe()
}

/** The number of operations before a failure, so that each kind of operation fails sometimes. */
const operationsAhead = [0, 6] as const

/**
 * Makes one of the next operations fail with a disk error, or with a power failure, after which nothing works
 * until the node is restarted.
 */
const failSoon = ({ rng, disk, onEvent }: Machine, fate: Faults.Fate): void => {
  const operations = rng.within(operationsAhead)
  if (fate === "Lost") return disk.powerOffAfter(operations)
  disk.failAfter(operations, rng.oneOf(["EIO", "ENOSPC"]), (operation) =>
    onEvent(operation === "fsync" ? "failedFsyncs" : "failedWrites")
  )
}

const filesOf = (machine: Machine): LogFileSystem["Service"] => ({
  ...machine.disk.files,
  openDirectory: (path) =>
    Effect.map(machine.disk.files.openDirectory(path), (directory) => toSlowDirectory(machine, directory))
})

const toSlowDirectory = (machine: Machine, directory: LogDirectory): LogDirectory => ({
  ...directory,
  create: (name, bytes) => Effect.map(directory.create(name, bytes), (file) => toSlowFile(machine, file)),
  open: (name) => Effect.map(directory.open(name), (file) => toSlowFile(machine, file)),
  rename: (from, to) =>
    Effect.tap(directory.rename(from, to), () =>
      Effect.sync(() => {
        if ((SegmentHeader.numberOf(to) ?? 1) > 1) machine.onEvent("segmentsRolled")
        if (SegmentHeader.numberOf(from) !== undefined) machine.onEvent("segmentsRemoved")
        if (from.endsWith(SegmentHeader.retiredSuffix)) machine.onEvent("segmentsReused")
      })
    ),
  remove: (name) =>
    Effect.tap(directory.remove(name), () =>
      Effect.sync(() => {
        if (SegmentHeader.numberOf(name) !== undefined) machine.onEvent("segmentsRemoved")
      })
    ),
  sync: slowly(machine, directory.sync)
})

const toSlowFile = (machine: Machine, file: LogFile): LogFile => ({
  ...file,
  sync: slowly(machine, file.sync)
})

/** Delays an fsync. Until it completes, a power failure can lose its data. */
const slowly = (machine: Machine, fsync: Effect.Effect<void, StorageError>) =>
  Effect.suspend(() =>
    machine.isHanging || fsyncMillisOf(machine) > 0
      ? machine.gate.await.pipe(
          Effect.andThen(Effect.suspend(() => Effect.sleep(fsyncMillisOf(machine)))),
          Effect.andThen(fsync)
        )
      : fsync
  )

const fsyncMillisOf = ({ fsyncMillis, latencyMillis }: Machine): number =>
  Math.max(fsyncMillis, latencyMillis)

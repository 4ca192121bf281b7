/**
 * Simulated disks in memory. On request they lose unacknowledged writes, hang, fail or become slow.
 *
 * One `MemoryDisk` holds the stores of many nodes, by owner, and outlives the nodes. So a test can stop a
 * node, crash its machine and restart it with what was stored. A slow write sleeps on the `Clock`. There are
 * no random numbers: the test decides what happens to a write in progress at a crash.
 */
import * as Context from "effect/Context"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import * as Layer from "effect/Layer"
import * as RaftStorage from "@effect-raft/core/RaftStorage"
import { emptyState, MemoryEntries, MemoryStorage } from "@effect-raft/core/unstable"
import type { RecoveredState, StoreOwner, WriteBatch } from "@effect-raft/core/RaftStorage"
import type { StoredIdentity } from "@effect-raft/core/Identity"
import type { Fate, FaultyDisk } from "./FaultyDisk.ts"

export class MemoryDisk extends Context.Service<MemoryDisk, FaultyDisk>()(
  "@effect-raft/testing/MemoryDisk"
) {}

/** An open store. After it has ended, writes fail with the reason. */
interface Session {
  ended: RaftStorage.IoFailed | undefined
}

/** A change that was requested but not acknowledged. */
interface InFlight {
  readonly kind: "Batch" | "Snapshot" | "Identity"
  readonly change: () => void
}

interface Disk {
  readonly location: string
  state: RaftStorage.StoredState
  entries: MemoryEntries.MemoryEntries
  shelf: MemoryStorage.StoredBytes
  identity: StoredIdentity | undefined
  session: Session | undefined
  /** In the order of the requests. */
  readonly inFlight: Set<InFlight>
  gate: Latch.Latch
  isHanging: boolean
  latencyMillis: number
  nextFailure: Fate | undefined
  acknowledged: number
}

const newDisk = (location: string, state = emptyState()): Disk => ({
  location,
  state,
  entries: MemoryEntries.make(state),
  shelf: MemoryStorage.emptyStore(),
  identity: undefined,
  session: undefined,
  inFlight: new Set(),
  gate: Latch.makeUnsafe(true),
  isHanging: false,
  latencyMillis: 0,
  nextFailure: undefined,
  acknowledged: 0
})

/**
 * Creates disks that keep their batches in memory: the default in clusters and simulations.
 *
 * @since 0.1.0
 * @category constructors
 */
export const make = (): MemoryDisk["Service"] => {
  const disks = new Map<string, Disk>()
  /** Faster look-up for callers that reuse the same object. */
  const byOwner = new WeakMap<StoreOwner, Disk>()

  const diskOf = (owner: StoreOwner): Disk => {
    let disk = byOwner.get(owner)
    if (disk === undefined) byOwner.set(owner, (disk = diskNamed(owner)))
    return disk
  }

  const diskNamed = ({ clusterName, groupId, nodeId }: StoreOwner): Disk => {
    const location = `disk:${clusterName}/${groupId}/${nodeId}`
    const known = disks.get(location)
    if (known !== undefined) return known
    const disk = newDisk(location)
    disks.set(location, disk)
    return disk
  }

  const change = (owner: StoreOwner, f: (disk: Disk) => void) => Effect.sync(() => f(diskOf(owner)))

  return MemoryDisk.of({
    storage: { open: (owner) => Effect.suspend(() => open(diskOf(owner))) },
    crash: (owner, fate = "Lost") => change(owner, (disk) => crash(disk, fate)),
    wipe: (owner) =>
      change(owner, (disk) => {
        crash(disk, "Lost")
        disk.state = emptyState()
        disk.entries = MemoryEntries.make(disk.state)
        disk.shelf = MemoryStorage.emptyStore()
        disk.identity = undefined
      }),
    setWriteLatency: (owner, latency) =>
      change(owner, (disk) => {
        disk.latencyMillis = Duration.toMillis(latency)
      }),
    hang: (owner) =>
      change(owner, (disk) => {
        disk.isHanging = true
        disk.gate.closeUnsafe()
      }),
    release: (owner) => change(owner, release),
    repair: (owner) =>
      change(owner, (disk) => {
        release(disk)
        disk.latencyMillis = 0
        disk.nextFailure = undefined
      }),
    failNextWrite: (owner, fate = "Lost") =>
      change(owner, (disk) => {
        disk.nextFailure = fate
      }),
    peek: (owner) => diskOf(owner).state,
    durable: (owner) => Effect.sync(() => contents(diskOf(owner))),
    acknowledgedWrites: (owner) => Effect.sync(() => diskOf(owner).acknowledged)
  })
}

const contents = ({ identity, shelf, state }: Disk): RecoveredState => ({
  hardState: state.hardState,
  base: state.base,
  blocks: state.blocks.slice(),
  committed: state.committed,
  snapshot: shelf.newest?.meta,
  identity,
  notes: []
})

const open = (disk: Disk) => Effect.map(Effect.acquireRelease(lock(disk), unlock(disk)), toLogStore(disk))

/** If only the process exited and not the machine, the kernel still writes its last writes. */
const lock = (disk: Disk) =>
  Effect.suspend(() => {
    if (disk.session !== undefined) {
      return fail(
        new RaftStorage.StoreLocked({ location: disk.location, owner: "another node of this test" })
      )
    }
    settleAll(disk, "Kept")
    disk.session = { ended: undefined }
    return Effect.succeed(disk.session)
  })

const unlock = (disk: Disk) => (session: Session) =>
  Effect.sync(() => {
    endSession(disk, session, "the store is closed")
  })

const endSession = (disk: Disk, session: Session, detail: string): void => {
  session.ended ??= writeFailed(disk, detail)
  if (disk.session !== session) return
  disk.session = undefined
  disk.entries.release()
}

const crash = (disk: Disk, fate: Fate): void => {
  settleAll(disk, fate)
  if (fate === "Lost") disk.shelf.parts.clear()
  if (disk.session !== undefined) endSession(disk, disk.session, "the machine lost power")
  const waiting = disk.gate
  disk.gate = Latch.makeUnsafe(!disk.isHanging)
  waiting.openUnsafe()
}

const release = (disk: Disk): void => {
  disk.isHanging = false
  disk.gate.openUnsafe()
}

const settleAll = (disk: Disk, fate: Fate): void => {
  for (const written of disk.inFlight) settle(disk, written, fate)
}

const settle = (disk: Disk, written: InFlight, fate: Fate): void => {
  disk.inFlight.delete(written)
  if (fate === "Kept") written.change()
}

const toLogStore =
  (disk: Disk) =>
  (session: Session): RaftStorage.LogStore => ({
    recovered: contents(disk),
    entries: disk.entries,
    write: (batch) =>
      Effect.suspend(() => {
        if (session.ended !== undefined) return fail(session.ended)
        const problem = checkBatch(disk, batch)
        if (problem !== undefined) return Effect.die(new Error(`Batch refused: ${problem}`))
        return persist(disk, session, {
          kind: "Batch",
          change: () => disk.entries.apply(batch)
        })
      }),
    saveIdentity: (identity) =>
      Effect.suspend(() =>
        session.ended === undefined
          ? persist(disk, session, {
              kind: "Identity",
              change: () => {
                disk.identity = identity
              }
            })
          : fail(session.ended)
      ),
    snapshots: MemoryStorage.open(disk.shelf, {
      expectOpen: Effect.suspend(() => (session.ended === undefined ? Effect.void : fail(session.ended))),
      persist: (change) => Effect.suspend(() => persist(disk, session, { kind: "Snapshot", change }))
    })
  })

const checkBatch = (disk: Disk, batch: WriteBatch): string | undefined => {
  for (const { kind } of disk.inFlight) {
    if (kind === "Batch") return "the previous batch is still being written"
  }
  return (
    RaftStorage.validateBatch(RaftStorage.extentOf(disk.state), batch) ??
    RaftStorage.validateBase(batch, disk.shelf.newest?.meta)
  )
}

const isPrompt = (disk: Disk): boolean => !disk.isHanging && disk.latencyMillis === 0

const persist = (disk: Disk, session: Session, written: InFlight) => {
  disk.inFlight.add(written)
  return isPrompt(disk) ? finish(disk, session, written) : finishLater(disk, session, written)
}

const finishLater = (disk: Disk, session: Session, written: InFlight) =>
  disk.gate.await.pipe(
    Effect.andThen(Effect.suspend(() => Effect.sleep(disk.latencyMillis))),
    Effect.andThen(Effect.suspend(() => finish(disk, session, written))),
    Effect.onInterrupt(() =>
      Effect.sync(() => {
        if (written.kind !== "Batch") return
        session.ended ??= writeFailed(disk, "an earlier write was interrupted, so its result is unknown")
      })
    )
  )

const finish = (disk: Disk, session: Session, written: InFlight) => {
  if (session.ended !== undefined) return fail(session.ended)
  const fate = disk.nextFailure
  disk.nextFailure = undefined
  settle(disk, written, fate ?? "Kept")
  if (fate === undefined) {
    if (written.kind === "Batch") disk.acknowledged++
    return Effect.void
  }
  const failure = writeFailed(disk, "the test requested a disk error")
  if (written.kind === "Batch") session.ended = failure
  return fail(failure)
}

const writeFailed = (disk: Disk, detail: string) =>
  new RaftStorage.IoFailed({ operation: "write", location: disk.location, detail })

const fail = (reason: RaftStorage.StorageError["reason"]) =>
  Effect.fail(new RaftStorage.StorageError({ reason }))

/** The disks, and the nodes' storage on them. */
export const layer: Layer.Layer<MemoryDisk | RaftStorage.RaftStorage> = Layer.effectContext(
  Effect.sync(() => {
    const disk = make()
    return Context.make(MemoryDisk, disk).pipe(Context.add(RaftStorage.RaftStorage, disk.storage))
  })
)

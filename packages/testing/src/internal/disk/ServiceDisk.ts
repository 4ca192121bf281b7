/**
 * The simulated disk on which a user's service or storage engine keeps its own data in a test cluster. It is
 * separate from the `FaultyDisk` that holds the node's log, but crashes and is wiped together with it.
 *
 * A `Volume` holds the rows of one disk, and outlives the node. Each start of the node opens a `Session` on
 * the volume, whose `Disk` is what the user's code sees. After a crash, all further calls of that session
 * fail. They must not succeed, because the dead process could then acknowledge a write that never happened.
 * They must not hang either, because a finalizer that flushes would then block the restart.
 */
import { IoFailed, StorageError, type StoreOwner } from "@effect-raft/core/RaftStorage"
import { OptionSchema } from "@effect-raft/core/unstable"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import type { Fate, FaultyDisk } from "./FaultyDisk.ts"

/**
 * The read operations of a {@link Disk}, or of one of its snapshots.
 *
 * @since 0.1.0
 * @category models
 */
export interface DiskReader {
  readonly get: (key: string) => Effect.Effect<Uint8Array | undefined, StorageError>
  /**
   * The rows from the key `gte` up to, but not including, `lt`, in the order of JavaScript's `<`. Default:
   * all rows. It reads a few rows at a time, so it sees concurrent writes, unless it scans a `snapshot`.
   */
  readonly scan: (range?: {
    readonly gte?: string | undefined
    readonly lt?: string | undefined
  }) => Stream.Stream<readonly [key: string, value: Uint8Array], StorageError>
}

/**
 * The simulated disk of one node, as a small ordered key-value store. A service and a state machine layer can
 * ask for it in `makeService`, `makeOnDisk` and their simulations.
 *
 * Its data survives a restart and a process crash, but a power failure loses every write since the last
 * `flush`. It is wiped together with the node's log, and each cluster and each simulated run has new disks.
 * In a simulation its calls take time, so that crashes happen in the middle of your code. They fail only in a
 * process that has been killed.
 *
 * **Example**
 *
 * ```ts
 * import { RaftTest } from "@effect-raft/testing"
 * import { Effect } from "effect"
 *
 * const save = Effect.fnUntraced(function* (index: Uint8Array, total: Uint8Array) {
 *   const disk = yield* RaftTest.Disk
 *   yield* disk.write([
 *     ["index", index],
 *     ["total", total]
 *   ])
 *   yield* disk.flush
 * })
 * ```
 *
 * @since 0.1.0
 * @category services
 */
export class Disk extends Context.Service<
  Disk,
  DiskReader & {
    /**
     * A name such as `default-n1-disk1`, which a real engine can use for its directory. It stays the same
     * across restarts, and changes when the disk is wiped. Every cluster uses the same names, so give each
     * cluster its own parent directory.
     */
    readonly name: string
    /** Writes all rows atomically, in order. A value of `undefined` deletes the key. */
    readonly write: (
      rows: Iterable<readonly [key: string, value: Uint8Array | undefined]>
    ) => Effect.Effect<void, StorageError>
    /** Makes all writes so far survive a power failure. */
    readonly flush: Effect.Effect<void, StorageError>
    /** Pins the current rows: later writes are not visible in the result. */
    readonly snapshot: Effect.Effect<DiskReader, StorageError>
  }
>()("@effect-raft/testing/Disk") {}

type Call = "Read" | "Scan" | "Write"

/**
 * How long the calls of a disk take. The delay runs before a read and before each page of a scan. For a write
 * or a flush, it runs both before and after the change, so that a crash can also come when the change has
 * been made but the caller doesn't know it yet.
 */
export type Delay = (call: Call) => Effect.Effect<void>

/** One process's use of a volume. It ends with a crash, or when the volume is opened again. */
export interface Session {
  readonly disk: Disk["Service"]
  /**
   * The latest error with which a call was refused because the session had ended, if there was one. The test
   * kit takes any later failure of that process for a consequence of this error.
   */
  readonly refusal: () => StorageError | undefined
  /** The volume's current rows, without a delay and even after a crash. For the test kit's own checks. */
  readonly rows: () => ReadonlyMap<string, Uint8Array>
}

type Rows = Map<string, Uint8Array>

/**
 * A scan reads this many rows at a time. It is small, so that writes can come between the pages of a short
 * scan.
 */
const rowsPerPage = 8

const rangeSchema = Schema.Struct({ gte: Schema.optional(Schema.String), lt: Schema.optional(Schema.String) })

/** The contents of one disk, which outlive the processes that use it. */
export class Volume {
  private readonly name: string
  /**
   * The rows that reads see. A value is never changed in place, so copies of this map can share the values.
   */
  private current: Rows = new Map()
  /** The rows at the last flush, to which a power failure goes back. */
  private flushed: Rows = new Map()
  /** Only this session may use the volume. */
  private session: Session | undefined

  constructor(name: string) {
    this.name = name
  }

  /**
   * Ends the session. The fate "Lost" is a power failure, which also loses the writes since the last flush.
   */
  crash(fate: Fate): void {
    this.session = undefined
    if (fate === "Lost") this.current = new Map(this.flushed)
  }

  /** Begins a session, which ends the previous one. */
  open(delay: Delay): Session {
    let refusal: StorageError | undefined
    const ifAlive = <A>(operation: string, run: () => A) =>
      Effect.suspend(() => {
        if (this.session === session) return Effect.succeed(run())
        const reason = new IoFailed({ operation, location: this.name, detail: "the process was killed" })
        refusal = new StorageError({ reason })
        return Effect.fail(refusal)
      })
    // A dead process skips the delay. The timers of a killed service never fire, so its call would hang.
    const wait = (call: Call) => Effect.suspend(() => (this.session === session ? delay(call) : Effect.void))
    const read = <A>(call: Call, run: () => A) => Effect.andThen(wait(call), ifAlive("read", run))
    const change = (operation: string, run: () => void) =>
      wait("Write").pipe(Effect.andThen(ifAlive(operation, run)), Effect.andThen(wait("Write")))

    const toReader = (getRows: () => Rows): DiskReader => ({
      get: (key) => read("Read", () => copy(getRows().get(key))),
      scan: (range) => {
        const { gte = "", lt } = OptionSchema.decodeOrThrow(rangeSchema, range)
        return Stream.paginate(gte, (from) => read("Scan", () => readPage(getRows(), from, lt)))
      }
    })

    const session: Session = {
      refusal: () => refusal,
      rows: () => this.current,
      disk: {
        ...toReader(() => this.current),
        name: this.name,
        write: (rows) => {
          const copied = Array.from(rows, ([key, value]) => [key, copy(value)] as const)
          return change("write", () => {
            for (const [key, value] of copied) {
              if (value === undefined) this.current.delete(key)
              else this.current.set(key, value)
            }
          })
        },
        flush: change("flush", () => {
          this.flushed = new Map(this.current)
        }),
        snapshot: read("Read", () => {
          const pinned = new Map(this.current)
          return toReader(() => pinned)
        })
      }
    }
    this.session = session
    return session
  }
}

/**
 * One page of a scan: the first rows whose keys are at least `gte` and below `lt`. Also returns the key at
 * which the next page begins, if there is one.
 */
const readPage = (rows: Rows, gte: string, lt: string | undefined) => {
  const keys = Array.from(rows.keys())
    .filter((key) => key >= gte && (lt === undefined || key < lt))
    .sort()
  const page = keys.slice(0, rowsPerPage).map((key) => [key, copy(rows.get(key))!] as const)
  return [page, Option.fromUndefinedOr(keys[rowsPerPage])] as const
}

/**
 * Values are copied on their way in and out, because a real disk shares no memory with its user. A caller
 * that reuses a buffer must not change a stored row.
 */
const copy = (value: Uint8Array | undefined) => value && new Uint8Array(value)

/**
 * Adds a volume to each of the log disks in `logs`. The cluster must use the returned `disk` in place of
 * `logs`, so that crashes and wipes reach the volumes too. Other faults, such as a hang, affect only the
 * log.
 */
export const beside = (logs: FaultyDisk) => {
  const volumes = new Map<string, Volume>()
  /** How many volumes each node has had, so that a new one, as after a wipe, gets a new name. */
  const volumeCounts = new Map<string, number>()
  const keyOf = ({ clusterName, nodeId }: StoreOwner) => `${clusterName}/${nodeId}`

  const volumeOf = (owner: StoreOwner): Volume => {
    const known = volumes.get(keyOf(owner))
    if (known !== undefined) return known
    const count = (volumeCounts.get(owner.nodeId) ?? 0) + 1
    volumeCounts.set(owner.nodeId, count)
    const volume = new Volume(`${owner.groupId}-${owner.nodeId}-disk${count}`)
    volumes.set(keyOf(owner), volume)
    return volume
  }

  const disk: FaultyDisk = {
    ...logs,
    crash: (owner, fate = "Lost") =>
      Effect.suspend(() => {
        volumes.get(keyOf(owner))?.crash(fate)
        return logs.crash(owner, fate)
      }),
    wipe: (owner) =>
      Effect.suspend(() => {
        volumes.get(keyOf(owner))?.crash("Lost")
        volumes.delete(keyOf(owner))
        return logs.wipe(owner)
      })
  }
  return { disk, volumeOf }
}

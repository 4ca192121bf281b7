/**
 * The simulated disk on which a service or a storage engine keeps its own data. It crashes, and is wiped,
 * together with the log's disk.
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
 * The wait before a read or a page of a scan, and both before and after the moment at which a write or a
 * flush takes effect.
 */
export type Delay = (call: Call) => Effect.Effect<void>

/** One process's use of a volume. */
export interface Session {
  readonly disk: Disk["Service"]
  /**
   * The error with which a call was refused because the process is dead. Whatever fails in that process
   * afterwards follows from it.
   */
  readonly refusal: () => StorageError | undefined
  /** The current rows, for the kit's own checks. */
  readonly rows: () => ReadonlyMap<string, Uint8Array>
}

type Rows = Map<string, Uint8Array>

const rowsPerRead = 8

const rangeSchema = Schema.Struct({ gte: Schema.optional(Schema.String), lt: Schema.optional(Schema.String) })

/** The contents of one disk, which outlive the processes that use it. */
export class Volume {
  private readonly name: string
  private current: Rows = new Map()
  private flushed: Rows = new Map()
  /** Only this session may use the volume. */
  private session: Session | undefined

  constructor(name: string) {
    this.name = name
  }

  crash(fate: Fate): void {
    this.session = undefined
    if (fate === "Lost") this.current = new Map(this.flushed)
  }

  /** Ends the previous session. */
  open(delay: Delay): Session {
    let refusal: StorageError | undefined
    const ifAlive = <A>(operation: string, run: () => A) =>
      Effect.suspend(() => {
        if (this.session === session) return Effect.succeed(run())
        const reason = new IoFailed({ operation, location: this.name, detail: "the process was killed" })
        return Effect.fail((refusal = new StorageError({ reason })))
      })
    // A dead process does not wait, because the timers of a killed service never fire.
    const wait = (call: Call) => Effect.suspend(() => (this.session === session ? delay(call) : Effect.void))
    const read = <A>(call: Call, run: () => A) => Effect.andThen(wait(call), ifAlive("read", run))
    const change = (operation: string, run: () => void) =>
      wait("Write").pipe(Effect.andThen(ifAlive(operation, run)), Effect.andThen(wait("Write")))

    const toReader = (rows: () => Rows): DiskReader => ({
      get: (key) => read("Read", () => copy(rows().get(key))),
      scan: (range) => {
        const { gte = "", lt } = OptionSchema.decodeOrThrow(rangeSchema, range)
        return Stream.paginate(gte, (from) =>
          read("Scan", () => {
            const keys = Array.from(rows().keys())
              .filter((key) => key >= from && (lt === undefined || key < lt))
              .sort()
            const page = keys.slice(0, rowsPerRead).map((key) => [key, copy(rows().get(key))!] as const)
            return [page, Option.fromUndefinedOr(keys[rowsPerRead])] as const
          })
        )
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
        flush: change("flush", () => (this.flushed = new Map(this.current))),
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

/** A real disk shares no memory with its user. */
const copy = (value: Uint8Array | undefined) => value && new Uint8Array(value)

/**
 * Gives each of the disks in `logs` a volume. The returned `disk` passes its crashes and wipes on to that
 * volume.
 */
export const beside = (logs: FaultyDisk) => {
  const volumes = new Map<string, Volume>()
  const counts = new Map<string, number>()
  const keyOf = ({ clusterName, nodeId }: StoreOwner) => `${clusterName}/${nodeId}`

  const volumeOf = (owner: StoreOwner): Volume => {
    if (!volumes.has(keyOf(owner))) {
      const count = (counts.get(owner.nodeId) ?? 0) + 1
      counts.set(owner.nodeId, count)
      volumes.set(keyOf(owner), new Volume(`${owner.groupId}-${owner.nodeId}-disk${count}`))
    }
    return volumes.get(keyOf(owner))!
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

/**
 * The port for the user's own storage engine, such as LevelDB. Modelled on dragonboat's
 * `IOnDiskStateMachine`.
 */
import * as Context from "effect/Context"
import type * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import type * as Stream from "effect/Stream"
import type { StorageError } from "./RaftStorage.ts"

/**
 * Where and when a command entered the log. Both values are the same on every node.
 *
 * @since 0.1.0
 * @category models
 */
export interface CommandEntry {
  /**
   * The command's index in the log. Indexes increase, with gaps. They start over in a new cluster that is
   * seeded with an export of the state.
   */
  readonly index: number
  /** The leader's time when it appended the command, in milliseconds since 1970. It never decreases. */
  readonly timestampMillis: number
}

/**
 * A state machine that manages its own state on disk. You implement it for your storage engine, and
 * `OnDiskRaft.layer` calls it. `OnDiskStateMachineContract` from `@effect-raft/testing` checks an
 * implementation.
 *
 * With each batch of commands, the engine stores a _position_: a short string from Raft that identifies the
 * node's store and the last applied entry. After a restart, Raft reads it to learn where to continue.
 *
 * Raft makes one call at a time. Only your own reads and `export` streams run concurrently with those calls.
 * If `apply`, `flush` or `install` fails, the node stops with `MachineFailure`.
 *
 * A stopping node interrupts the current call, but that does not cancel a promise. If your engine stays open
 * for a later node, make its writes `Effect.uninterruptible`. Otherwise that node may read the position
 * before the last write has finished, and apply a command twice.
 *
 * After a crash or a power failure, the engine must reflect all calls up to some point and none after it.
 * That point must not be before the last `flush`. `install` is the only call that may be left half done.
 *
 * @since 0.1.0
 * @category services
 */
export class OnDiskStateMachine extends Context.Service<
  OnDiskStateMachine,
  {
    /**
     * The position stored by the last `apply`, or `undefined` if there is none. The node reads it once, when
     * it starts.
     */
    readonly position: Effect.Effect<string | undefined, unknown>

    /**
     * Whether the engine has no data. The node asks only if there is no position, and refuses to start on
     * data that it did not write.
     */
    readonly isEmpty: Effect.Effect<boolean, unknown>

    /**
     * Applies committed commands in order, and returns one result for each. It must store their effects and
     * `position` in **one atomic write**, which need not be durable. `position` is an ASCII string of at most
     * 64 characters. `commands` may be empty; store the position even then. `entries[i]` has the index and
     * the timestamp of `commands[i]`.
     *
     * The effects and results must be the same on every node, however the commands are batched into calls. So
     * each command must see the effects of those before it in the list. Return a result even for an invalid
     * command, because a failure would stop every node.
     *
     * A call receives at most 512 commands, and the list ends early once their total size reaches 512 KiB.
     * The commands are copies that share one buffer, so copy any part that you keep in memory. Don't modify a
     * result after you have returned it.
     */
    readonly apply: (
      commands: ReadonlyArray<Uint8Array>,
      position: string,
      entries: ReadonlyArray<CommandEntry>
    ) => Effect.Effect<ReadonlyArray<Uint8Array>, unknown>

    /**
     * Makes all writes so far durable. Raft then drops the log entries that produced them. No command is
     * applied during the flush.
     */
    readonly flush: Effect.Effect<void, unknown>

    /**
     * Pins the current state until the Scope closes, and returns it as a stream of bytes, in a format of your
     * choice. The pin must be taken before this effect completes: commands continue to be applied while the
     * stream is read, and must not appear in it. Several exports may be open at once. If one fails, only the
     * copy that was being made from it fails. It doesn't matter whether the bytes include the position. Don't
     * reuse the buffer of a chunk: its reader may keep it while it reads later chunks.
     */
    readonly export: Effect.Effect<Stream.Stream<Uint8Array, unknown>, unknown, Scope.Scope>

    /**
     * Replaces all data with the bytes of an export, which may be chunked differently than when they were
     * exported. The install need not be atomic or durable: Raft repeats it after a crash, and flushes and
     * stores a position once it has finished. No export is open and no `OnDiskRaft.read` runs during an
     * install.
     */
    readonly install: (bytes: Stream.Stream<Uint8Array, StorageError>) => Effect.Effect<void, unknown>

    /**
     * The approximate size of an export, in bytes. Raft asks after each `flush`, so this must be quick. The
     * node retains about twice as much log on disk, so that a peer that was away gets only the entries that
     * it has missed, instead of a whole export. Without this member, Raft assumes the size of the last export
     * or install, and at least 64 MiB.
     */
    readonly sizeBytes?: Effect.Effect<number, unknown> | undefined
  }
>()("@effect-raft/core/OnDiskStateMachine") {}

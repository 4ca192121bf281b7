/** The port to a storage engine of the user's own, such as LevelDB. The model is `IOnDiskStateMachine` of dragonboat. */
import * as Context from "effect/Context"
import type * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import type * as Stream from "effect/Stream"
import type { StorageError } from "./RaftStorage.ts"

/**
 * A state machine that keeps its state on disk by itself. You implement it for your storage engine, and `OnDiskRaft.layer` calls it.
 * `OnDiskStateMachineContract` of `@effect-raft/testing` checks an implementation.
 *
 * Raft makes one call at a time. Only your own reads and the streams of `export` run beside them. If `apply`, `flush` or `install`
 * fails, the node stops with `MachineFailure`.
 *
 * A node that stops interrupts the call that is running, but a promise keeps running. If your engine stays open for a later node, make its
 * writes `Effect.uninterruptible`. Otherwise that node may read the position before the last write has ended, and apply a command twice.
 *
 * After a crash or a power failure, the engine must have the result of some whole number of calls, and at least of all those before
 * the last `flush`. An `install` is the only call that may be left half done.
 *
 * @category services
 * @since 0.1.0
 */
export class OnDiskStateMachine extends Context.Service<
  OnDiskStateMachine,
  {
    /** The position that the last `apply` has stored, or `undefined` if there is none. The node reads it once, when it starts. */
    readonly position: Effect.Effect<string | undefined, unknown>

    /** Whether the engine has no data. The node asks only if there is no position, and refuses to start on data that it has not written. */
    readonly isEmpty: Effect.Effect<boolean, unknown>

    /**
     * Applies committed commands in their order, and returns one result for each. It must store their effects and `position` in **one
     * atomic write**, which need not be durable. `position` is an ASCII string of at most 64 characters, which tells Raft after a restart whose
     * state this is and where to continue. The list may be empty; store the position then too.
     *
     * The effects and results must be the same on every node, however the commands are divided into calls. So each command must see
     * the effects of those before it in the list. Answer a command that is invalid with a result: a failure would stop every node.
     *
     * A call has at most 512 commands, and ends with the one that exceeds 512 KiB. They are copies that share one buffer, so copy a part that you
     * keep in memory. Don't change a result after you have returned it.
     */
    readonly apply: (
      commands: ReadonlyArray<Uint8Array>,
      position: string
    ) => Effect.Effect<ReadonlyArray<Uint8Array>, unknown>

    /** Makes all writes so far durable. Raft then drops the log that led to them. No command is applied meanwhile. */
    readonly flush: Effect.Effect<void, unknown>

    /**
     * Pins the current state until the Scope closes, and returns it as a stream of bytes, in a format of your choice. The pin must be
     * taken before this effect ends: commands are applied while the stream is read, and must not show in it. Several exports may be open
     * at once. If one fails, only that copy fails. It doesn't matter whether the bytes include the position.
     */
    readonly export: Effect.Effect<Stream.Stream<Uint8Array, unknown>, unknown, Scope.Scope>

    /**
     * Replaces all data with the bytes of an export, which arrive in chunks of a different size. It needs to be neither atomic nor durable:
     * after a crash Raft repeats it, and when it has ended, Raft flushes and stores a position. No export is open meanwhile, and no
     * `OnDiskRaft.read` runs.
     */
    readonly install: (bytes: Stream.Stream<Uint8Array, StorageError>) => Effect.Effect<void, unknown>
  }
>()("@effect-raft/core/OnDiskStateMachine") {}

/**
 * Raft replication for your own storage engine, such as LevelDB, for data of any size.
 *
 * You implement {@link OnDiskStateMachine}: apply a batch of commands, flush, export and install. Raft
 * replicates the commands, returns their results, compacts its log without copying your data, and streams a
 * copy to a node that needs one. After a restart, the node resumes where the engine left off. The guide
 * "Replicate your own storage engine" builds a key-value store with this module.
 *
 * @since 0.1.0
 */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import type * as Scope from "effect/Scope"
import type * as Stream from "effect/Stream"
import type { StartError } from "./Raft.ts"
import type { InvalidOptions } from "./RaftConfig.ts"
import type { SnapshotFailed } from "./internal/raft/errors/AdminErrors.ts"
import type { RaftError } from "./internal/raft/errors/RaftError.ts"
import type { NodeStopped } from "./internal/raft/errors/Stops.ts"
import type { Lagging } from "./internal/raft/errors/Unavailable.ts"
import type { Administration } from "./internal/raft/layer/Administration.ts"
import * as OnDiskService from "./internal/raft/layer/OnDiskService.ts"
import type { OnDiskStateMachine } from "./internal/raft/ports/OnDiskStateMachine.ts"
import type { RaftStorage, StorageError } from "./internal/raft/ports/RaftStorage.ts"
import type { RaftTransport } from "./internal/raft/ports/RaftTransport.ts"
import * as OptionSchema from "./internal/util/OptionSchema.ts"

export type { Options, ProposeReason, ReadReason } from "./internal/raft/layer/OnDiskService.ts"
export { type CommandEntry, OnDiskStateMachine } from "./internal/raft/ports/OnDiskStateMachine.ts"

/**
 * One Raft node, whose state is in an {@link OnDiskStateMachine}. All methods work on any node.
 *
 * **Example**
 *
 * ```ts
 * import { Effect } from "effect"
 * import { OnDiskRaft } from "@effect-raft/core/OnDiskRaft"
 *
 * declare const lookUp: (key: string) => Effect.Effect<string | undefined>
 *
 * const program = Effect.gen(function* () {
 *   const raft = yield* OnDiskRaft
 *   yield* raft.propose(new TextEncoder().encode("colour=green"))
 *   return yield* raft.read(lookUp("colour"))
 * })
 * ```
 *
 * @since 0.1.0
 * @category services
 */
export class OnDiskRaft extends Context.Service<
  OnDiskRaft,
  Administration & {
    /**
     * Replicates a command, and returns the result of the leader's `apply`. A follower forwards it. Don't
     * change the bytes until the call completes.
     *
     * The command is applied at most once. If `error.outcome` is "none", it was not applied, and you can send
     * it again. If the outcome is "unknown", as after `OutcomeUnknown`, the command may have been applied, or
     * may still be applied later. The same holds if you interrupt the call. To retry safely in those cases,
     * include an id in the command so that your `apply` can detect duplicates.
     *
     * Fails with `NoLeader` if no leader has accepted it within `requestTimeout`, with `Overloaded` if too
     * many calls are waiting, and with `InvalidInput` if the command exceeds `maxCommandBytes`.
     */
    readonly propose: (
      command: Uint8Array
    ) => Effect.Effect<Uint8Array, RaftError<OnDiskService.ProposeReason>>

    /**
     * Runs `query`, which reads your engine, as soon as the engine has applied every command that was
     * committed before the call (thesis, section 6.4). With `consistency: "stale"` it runs on whatever this
     * node has, and needs no leader. After a restart, a stale read first waits until the engine has applied
     * the commands that this node knew to be committed, and fails with `Lagging` if that takes longer than
     * `requestTimeout`.
     *
     * Read your engine only through this method. It fails with `Lagging` while an `install` has left the data
     * half replaced, and an `install` waits for running queries, so keep them short. Commands are applied
     * while a query runs: if it reads several keys that must be consistent with each other, use a snapshot of
     * your engine.
     *
     * Fails with `NoLeader` if the read is not confirmed, or this node has not caught up, within
     * `requestTimeout`. If the node stops, it interrupts `query`, and the read fails with `NodeStopped`. Make
     * a query that awaits a promise uninterruptible, so that the engine is not closed while the promise is
     * still using it.
     */
    readonly read: <A, E, R>(
      query: Effect.Effect<A, E, R>,
      options?: { readonly consistency?: "linearizable" | "stale" | undefined }
    ) => Effect.Effect<A, E | RaftError<OnDiskService.ReadReason>, R>

    /**
     * A copy of the data, as your `export` produces it, with every command that was committed before the
     * stream began. Commands continue to be applied in the meantime. {@link seed} starts a new cluster from
     * it.
     *
     * It first waits for the engine to catch up, as `read` does. It fails with `StorageError` if your export
     * fails, or if the node stops or installs a snapshot before the end.
     */
    readonly export: Stream.Stream<Uint8Array, RaftError<OnDiskService.ReadReason> | StorageError>

    /**
     * Flushes this node's engine now, so that the log can be compacted, and returns the index up to which the
     * engine is durable. It otherwise works like `RaftNode.takeSnapshot`.
     */
    readonly takeSnapshot: Effect.Effect<number, RaftError<SnapshotFailed | Lagging | NodeStopped>>
  }
>()("@effect-raft/core/OnDiskRaft") {}

/**
 * Runs a node until the layer is released. Provide it with your state machine's layer, so that the engine is
 * closed after the node. It fails with `InvalidOptions` if another node is using that state machine.
 *
 * The log and the engine's data belong together: keep, move and delete them together. If the engine's data is
 * missing, too old, ahead of the log or from another node, the layer fails with `InvalidOptions`, and changes
 * neither.
 *
 * **Example**
 *
 * ```ts
 * import { Layer } from "effect"
 * import { OnDiskRaft, RaftStorage, RaftTransport } from "@effect-raft/core"
 *
 * declare const engine: Layer.Layer<OnDiskRaft.OnDiskStateMachine>
 *
 * const node = OnDiskRaft.layer({ nodeId: "n1", members: { n1: "a", n2: "b", n3: "c" } }).pipe(
 *   Layer.provide([engine, RaftTransport.layerMemory, RaftStorage.layerMemory])
 * )
 * ```
 *
 * @since 0.1.0
 * @category layers
 */
export const layer = (
  options: OnDiskService.Options
): Layer.Layer<OnDiskRaft, StartError, OnDiskStateMachine | RaftStorage | RaftTransport> =>
  Layer.effect(
    OnDiskRaft,
    Effect.flatMap(OptionSchema.decode(OnDiskService.schema, options), OnDiskService.make)
  )

/**
 * Prepares one node's empty store (its `RaftStorage`), so that the node starts a new cluster from a copy of
 * the data. `bytes` is an `OnDiskRaft.export`, or anything else that your `install` can read, such as the
 * export of a database that was never replicated.
 *
 * `options` are the same as for {@link layer}. Seed the member whose id sorts first, and start it with an
 * empty engine: it refuses to start if the copy would replace any data. Start the other `members` with empty
 * directories and engines. They get the data from the seeded node, and become voters.
 *
 * Fails with `InvalidOptions` for any other member, and if the store has data. If seeding fails or is
 * interrupted after it has begun to write, no node can start on the store until you have seeded it again.
 *
 * @since 0.1.0
 * @category functions
 */
export const seed = <E, R>(
  options: OnDiskService.Options,
  bytes: Stream.Stream<Uint8Array, E, R>
): Effect.Effect<void, E | InvalidOptions | StorageError, Exclude<R, Scope.Scope> | RaftStorage> =>
  Effect.flatMap(OptionSchema.decode(OnDiskService.schema, options), (decoded) =>
    OnDiskService.seed(decoded, bytes)
  )

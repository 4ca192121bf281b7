/**
 * Operations on a node's data directory: inspect it, restore it from a backup, or recover a cluster that has
 * lost its majority. `effect-raft inspect`, `restore` and `recover` call these functions.
 *
 * @since 0.1.0
 */
import type { LogIndex } from "@effect-raft/core/LogEntry"
import type { InvalidOptions } from "@effect-raft/core/RaftConfig"
import type { StorageError } from "@effect-raft/core/RaftStorage"
import { OptionSchema } from "@effect-raft/core/unstable"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import * as Inspect from "./internal/admin/Inspect.ts"
import type { InspectionReport } from "./internal/admin/InspectionReport.ts"
import * as Recover from "./internal/admin/Recover.ts"
import * as Restore from "./internal/admin/Restore.ts"
import * as NodeLogFileSystem from "./internal/fs/NodeLogFileSystem.ts"

export { InspectionReport } from "./internal/admin/InspectionReport.ts"
export { type RecoverOptions, RecoverRefused, type Recovery } from "./internal/admin/Recover.ts"
export { ContinueAfterInvalid, DirectoryNotEmpty, type RestoreOptions } from "./internal/admin/Restore.ts"

const inspectSchema = Schema.Struct({
  verifyState: Schema.optional(OptionSchema.opaque("an Effect", Effect.isEffect))
})

const recoverSchema = OptionSchema.struct<Recover.RecoverOptions>()({
  directory: Schema.String,
  address: Schema.optional(Schema.String),
  dryRun: Schema.optional(Schema.Boolean)
})

const restoreSchema = OptionSchema.struct<Restore.RestoreOptions<unknown, unknown>>()({
  directory: Schema.String,
  owner: Schema.ObjectKeyword,
  meta: Schema.ObjectKeyword,
  contents: Schema.ObjectKeyword,
  // The valid range depends on the clock and on the backup, so `Restore` checks it, and fails with
  // `ContinueAfterInvalid`.
  continueAfter: Schema.optional(Schema.Number),
  isImport: Schema.optional(Schema.Boolean),
  jobs: Schema.optional(Schema.Literals(["pause", "run"]))
})

/**
 * Reports the contents of a node's store, and whether a node can start on it. It changes nothing, and also
 * works on a damaged directory and while the node is running.
 *
 * Damage is reported in the `verdict`, and is not a failure. The call fails with `IoFailed` if it cannot read
 * the directory, and with `NotAStore` if the directory contains an unfinished restore, or other files and no
 * log.
 *
 * **Example**
 *
 * ```ts
 * import { FileAdmin } from "@effect-raft/storage-file"
 * import { Effect } from "effect"
 *
 * const verdict = Effect.map(FileAdmin.inspect("./data/n1"), (report) => report.verdict._tag)
 * ```
 *
 * @since 0.1.0
 * @category functions
 */
export const inspect = (
  directory: string,
  options?: {
    /**
     * Checks the files of a database, such as `SqlAdmin.verify(directory)`. Any damage is reported in the
     * verdict. Default: no check.
     */
    readonly verifyState?: Effect.Effect<void, StorageError> | undefined
  }
): Effect.Effect<InspectionReport, InvalidOptions | StorageError> =>
  OptionSchema.decode(inspectSchema, options).pipe(
    Effect.andThen(Inspect.inspect(directory)),
    Effect.flatMap((report) => Inspect.addStateVerdict(report, options?.verifyState ?? Effect.void)),
    Effect.provide(NodeLogFileSystem.layer)
  )

/**
 * Durably makes the stopped node in this directory the only member of a new cluster. Use it only when a
 * majority of the voters is permanently lost, because the new cluster lacks all acknowledged writes that had
 * not reached this node.
 *
 * @since 0.1.0
 * @category functions
 */
export const recover = (
  options: Recover.RecoverOptions
): Effect.Effect<Recover.Recovery, InvalidOptions | StorageError | Recover.RecoverRefused> =>
  Effect.flatMap(OptionSchema.decode(recoverSchema, options), () =>
    Effect.provide(Recover.recover(options), NodeLogFileSystem.layer)
  )

/**
 * Creates the store for a node in a new cluster from a snapshot, such as the contents of `Backup.open`.
 * Returns the index after which the node's log continues.
 *
 * If the snapshot has pending timers, jobs, crons or workflows, the call fails with `InvalidOptions` unless
 * the option `jobs` says whether to pause or to run them.
 *
 * The directory must be empty or new. If the restore is interrupted, no node starts on the partly written
 * store.
 *
 * @since 0.1.0
 * @category functions
 */
export const restore = <E, R>(
  options: Restore.RestoreOptions<E, R>
): Effect.Effect<
  LogIndex,
  InvalidOptions | StorageError | Restore.DirectoryNotEmpty | Restore.ContinueAfterInvalid | E,
  R
> =>
  Effect.flatMap(OptionSchema.decode(restoreSchema, options), () =>
    Effect.provide(Restore.restore(options), NodeLogFileSystem.layer)
  )

/**
 * A file-based `RaftStorage`: a directory for each node, with a write-ahead log and snapshots.
 *
 * The directory is locked while its store is open, and always belongs to the same node. Give each node a
 * directory of its own, because no store is created in one that contains other files.
 *
 * @since 0.1.0
 */
import type { InvalidOptions } from "@effect-raft/core/RaftConfig"
import { OptionSchema } from "@effect-raft/core/unstable"
import type { RaftStorage, StoreOwner } from "@effect-raft/core/RaftStorage"
import type * as ByteSize from "effect/ByteSize"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Schema from "effect/Schema"
import * as FileStore from "./internal/FileStore.ts"
import * as NodeLogFileSystem from "./internal/fs/NodeLogFileSystem.ts"

/**
 * The location and size of the files.
 *
 * @since 0.1.0
 * @category models
 */
export interface Options {
  /**
   * The directory of the node's files, which is created if it does not exist. Pass a function if one process
   * runs several nodes.
   */
  readonly directory: string | ((owner: StoreOwner) => string)
  /** Size of a log segment. Default: 16 MiB, at most 1 GiB. A larger batch gets a larger segment. */
  readonly segmentBytes?: ByteSize.Input | undefined
}

const schema = OptionSchema.struct<Options>()({
  directory: Schema.Union([OptionSchema.string("a path"), OptionSchema.Callback]),
  segmentBytes: Schema.optional(OptionSchema.bytes(1024 ** 3))
})

/**
 * The store of a node in `directory`. Opening it may fail with any reason of `StorageError`.
 *
 * **Example**
 *
 * ```ts
 * import { FileStorage } from "@effect-raft/storage-file"
 *
 * const storage = FileStorage.layer({ directory: "./data/n1", segmentBytes: "64 MiB" })
 * ```
 *
 * @since 0.1.0
 * @category layers
 */
export const layer = (options: Options): Layer.Layer<RaftStorage, InvalidOptions> =>
  OptionSchema.decode(schema, options).pipe(
    Effect.map((decoded) =>
      FileStore.layer({ ...decoded, directory: options.directory, hasRealFiles: true })
    ),
    Layer.unwrap,
    Layer.provide(NodeLogFileSystem.layer)
  )

import { InvalidOptions } from "@effect-raft/core/RaftConfig"
import type { RaftNode } from "@effect-raft/core/RaftNode"
import { decodeOption } from "@effect-raft/core/unstable"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Schema from "effect/Schema"
import * as ObjectStore from "../../ObjectStore.ts"
import * as Archiver from "./Archiver.ts"

/**
 * Where and how a cluster is archived. Give every node the same options.
 *
 * @category options
 * @since 0.1.0
 */
export interface Options extends Archiver.Settings {
  /** `s3://BUCKET/PREFIX`, or `file:DIRECTORY` with a directory that all nodes share. See `ObjectStore.open`. */
  readonly url: string
}

const optionNames: ReadonlyArray<keyof Options> = [
  "url",
  "retention",
  "interval",
  "backupAfterSegments",
  "backupAfterSize",
  "bufferSize"
]

/**
 * Archives the cluster while this node leads it: a backup from time to time, and every committed entry. Add it to every node.
 *
 * Fails with `InvalidOptions` if the URL is malformed, or if the store fails at the first start of a new cluster. After that, a
 * store that fails holds up no start and no write, and delays a stop by about five seconds. The log and `archive` in the node's
 * status report it.
 *
 * @example
 * ```ts
 * import * as Archive from "@effect-raft/archive/Archive"
 * import type { RaftNode } from "@effect-raft/core/RaftNode"
 * import { Layer } from "effect"
 *
 * declare const node: Layer.Layer<RaftNode>
 * const archived = Layer.provideMerge(Archive.layer({ url: "s3://backups/shop", retention: "30 days" }), node)
 * ```
 *
 * @category layers
 * @since 0.1.0
 */
export const layer = (options: Options): Layer.Layer<never, InvalidOptions, RaftNode> =>
  Layer.effectDiscard(
    Effect.gen(function* () {
      const unknown = Object.keys(options).find((name) => !optionNames.some((known) => known === name))
      if (unknown !== undefined)
        return yield* new InvalidOptions({
          option: unknown,
          detail: `unknown option; expected one of: ${optionNames.join(", ")}`
        })
      const store = yield* ObjectStore.open(yield* decodeOption("url", Schema.String, options.url))
      yield* Archiver.start(store, options)
    }).pipe(
      Effect.catchTag(
        "ObjectStoreError",
        ({ message }) => new InvalidOptions({ option: "url", detail: message })
      )
    )
  )

/**
 * Checks that the runtime is recent enough for a node. npm only warns about `engines`, so a node would
 * otherwise start on an older Node, and fail at the first use of a method that it lacks.
 *
 * The references below declare those methods for a project that compiles our sources with an older `lib`.
 */
/// <reference lib="esnext.collection" />
/// <reference lib="esnext.typedarrays" />
import * as Effect from "effect/Effect"

/**
 * Dies on a runtime that is too old. It looks for the newest method that we use, and not at a version,
 * because Bun and Deno report versions of Node that say nothing about their engines, and a browser has none.
 */
export const check: Effect.Effect<void> = Effect.suspend(() =>
  "getOrInsert" in Map.prototype
    ? Effect.void
    : Effect.die(
        new Error(
          "This runtime is too old for a node of effect-raft, because it lacks Map.prototype.getOrInsert. " +
            "Use Node 26.1 or newer, or a current Bun, Deno or browser (docs/compatibility.md#versions-of-node)"
        )
      )
)

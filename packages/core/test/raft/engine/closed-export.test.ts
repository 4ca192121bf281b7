/**
 * Tests that nobody reads an _export_ after its closing has begun. An export is a stream of the state of a
 * user's storage engine, and the engine frees its resources, such as a cursor, when the export's Scope
 * closes.
 *
 * `Engine`, which wraps the user's engine, is real. The user's engine is a stub, whose release waits until
 * the test lets it finish.
 */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import { constVoid } from "effect/Function"
import * as Latch from "effect/Latch"
import * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import * as Engine from "../../../src/internal/raft/engine/Engine.ts"
import * as LogIndex from "../../../src/internal/raft/model/LogIndex.ts"
import * as Supervisor from "../../../src/internal/raft/node/Supervisor.ts"

it.effect("an export cannot be read while the engine is releasing it", () =>
  Effect.gen(function* () {
    const releaseHasBegun = Latch.makeUnsafe()
    const releaseMayEnd = Latch.makeUnsafe()
    const supervisor = yield* Supervisor.make("n1")
    const engine = yield* Engine.make(
      { supervisor, nowMillis: () => 0, state: () => assert.fail("an export needs no state") },
      {
        position: Effect.undefined,
        isEmpty: Effect.succeed(true),
        apply: () => Effect.succeed([]),
        flush: Effect.void,
        install: () => Effect.void,
        export: Effect.acquireRelease(Effect.succeed(Stream.make(Uint8Array.of(1))), () =>
          Effect.andThen(releaseHasBegun.open, releaseMayEnd.await)
        )
      },
      LogIndex.zero
    )

    // While the export is open, it can be read.
    const scope = yield* Scope.make()
    const { bytes } = yield* Scope.provide(engine.export(constVoid), scope)
    yield* Stream.runDrain(bytes)

    // Close it, and read it again in the middle of the release.
    yield* Effect.forkChild(Scope.close(scope, Exit.void))
    yield* releaseHasBegun.await
    const read = yield* Effect.exit(Stream.runDrain(bytes))
    yield* releaseMayEnd.open
    assert.isTrue(Exit.isFailure(read))
  })
)

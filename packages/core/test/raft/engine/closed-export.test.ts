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
    const [releasing, released] = [Latch.makeUnsafe(), Latch.makeUnsafe()]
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
          Effect.andThen(releasing.open, released.await)
        )
      },
      LogIndex.zero
    )
    const scope = yield* Scope.make()
    const { bytes } = yield* Scope.provide(engine.export(constVoid), scope)
    yield* Stream.runDrain(bytes)

    yield* Effect.forkChild(Scope.close(scope, Exit.void))
    yield* releasing.await
    const read = yield* Effect.exit(Stream.runDrain(bytes))
    yield* released.open
    assert.isTrue(Exit.isFailure(read))
  })
)

/**
 * Tests that an import logs nothing. `KvImport` turns another system's data into a backup, and starts a
 * temporary node to do so. On a slow host, a node warns that its long steps may cause elections, which would
 * only confuse the user of an import. The test fakes such a host with a clock that leaps ahead.
 */
import { expect, it } from "@effect/vitest"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import * as LogCapture from "../../../tests/support/LogCapture.ts"
import * as KvImport from "../src/internal/KvImport.ts"

/** The revision at which the other system was read. Any number would do. */
const importRevision = 7

/**
 * Advances the monotonic clock by 100 ms whenever it is read. So each step of a node seems to take at least a
 * fifth of the default election timeout.
 */
const slowDown = (clock: Clock.Clock): Clock.Clock => {
  let nanos = 0n
  return Object.assign(Object.create(clock) as Clock.Clock, {
    monotonicTimeNanosUnsafe: () => {
      nanos += 100_000_000n
      return nanos
    }
  })
}

it.live("an import on a slow host does not warn about elections, since it has no cluster", () =>
  Effect.gen(function* () {
    const logs = LogCapture.make()
    const chunks = yield* Stream.runCollect(KvImport.make(importRevision).backup).pipe(
      Effect.provide(logs.layer),
      Effect.updateService(Clock.Clock, slowDown)
    )
    expect(chunks).not.toEqual([])
    expect(logs.lines).toEqual([])
  })
)

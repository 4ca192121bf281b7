import { expect, it } from "@effect/vitest"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Logger from "effect/Logger"
import * as Stream from "effect/Stream"
import * as KvImport from "../src/internal/KvImport.ts"

/** Each step of a node seems to take at least 100 ms, a fifth of the election timeout. */
const slowDown = (clock: Clock.Clock): Clock.Clock => {
  let nanos = 0n
  return Object.assign(Object.create(clock) as Clock.Clock, {
    monotonicTimeNanosUnsafe: () => (nanos += 100_000_000n)
  })
}

it.live("an import on a slow machine does not warn about elections, since it has no cluster", () =>
  Effect.gen(function* () {
    const logged: Array<unknown> = []
    const chunks = yield* Stream.runCollect(KvImport.make(7).backup).pipe(
      Effect.provide(Logger.layer([Logger.make(({ message }) => logged.push(message))])),
      Effect.updateService(Clock.Clock, slowDown)
    )
    expect(chunks).not.toEqual([])
    expect(logged).toEqual([])
  })
)

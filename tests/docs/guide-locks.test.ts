/**
 * Runs the example of docs/guides/store/locks.md against a key-value store in memory. The example releases a
 * version of some software while it holds a lock.
 *
 * The guide shows the code between the `guide:` comments word for word, so change both together.
 */
// guide: program
import { Kv } from "@effect-raft/kv/Kv"
import * as Lock from "@effect-raft/kv/Lock"
import * as Txn from "@effect-raft/kv/Txn"
import * as Effect from "effect/Effect"

const release = (version: string) =>
  Lock.withLock("deploy")((held) =>
    Effect.gen(function* () {
      const kv = yield* Kv
      yield* startServers(version, held.fencingToken)
      const { succeeded } = yield* kv.txn({
        if: [held.condition],
        then: [Txn.put("version", new TextEncoder().encode(version))]
      })
      if (!succeeded) return yield* Effect.fail("another process has the lock")
    })
  )
// guide: end

import { assert, it } from "@effect/vitest"
import * as Option from "effect/Option"
import * as Guide from "./Guide.ts"
import { getText } from "@effect-raft/kv/Kv"

/** The calls of `startServers`, oldest first. */
const starts: Array<{ readonly version: string; readonly fencingToken: number }> = []

/** Stands in for the reader's own function, which the example calls while it holds the lock. */
const startServers = (version: string, fencingToken: number) =>
  Effect.sync(() => {
    starts.push({ version, fencingToken })
  })

it.effect("two releases in a row both get the lock, and the second has a higher fencing token", () =>
  Effect.gen(function* () {
    yield* release("1")
    yield* release("2")
    assert.deepStrictEqual(yield* getText("version"), Option.some("2"))
    assert.deepStrictEqual(
      starts.map(({ version }) => version),
      ["1", "2"]
    )
    assert.isAbove(starts[1]!.fencingToken, starts[0]!.fencingToken)
  }).pipe(Effect.provide(Kv.layerMemory))
)

it("the guide shows the example exactly as it is in this file", () => {
  const regions = Guide.readRegions(import.meta.filename)
  assert.lengthOf(regions, 1)
  assert.includeMembers(Guide.readUnmarkedBlocks("docs/guides/store/locks.md"), regions)
})

/** The example of docs/guides/store/locks.md, which stands in this file word for word. */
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
import { readFileSync } from "node:fs"
import { getText } from "@effect-raft/kv/Kv"

const started: Array<readonly [string, number]> = []
const startServers = (version: string, token: number) =>
  Effect.sync(() => void started.push([version, token]))

it.effect("a release has the lock, and a higher number than the one before", () =>
  Effect.gen(function* () {
    yield* release("1")
    yield* release("2")
    assert.deepStrictEqual(yield* getText("version"), Option.some("2"))
    const [[first, lower], [second, higher]] = started as [[string, number], [string, number]]
    assert.deepStrictEqual([first, second], ["1", "2"])
    assert.isAbove(higher, lower)
  }).pipe(Effect.provide(Kv.layerMemory))
)

it("the guide shows this file", () => {
  const file = readFileSync(new URL(import.meta.url), "utf8")
  const guide = readFileSync(new URL("../../docs/guides/store/locks.md", import.meta.url), "utf8")
  const [, code] = /^\/\/ guide: program\n([^]*?)\/\/ guide: end/m.exec(file)!
  assert.include(guide, `\`\`\`ts\n${code}\`\`\``)
})

/**
 * What the quota of memory and `status` see of V8's heap, in a process that can start each kind of
 * collection.
 */
import { assert, it } from "@effect/vitest"
import { execFileSync } from "node:child_process"

const program = `
  import { Heap } from "@effect-raft/core/RaftNode"
  import * as Effect from "effect/Effect"
  import { layer } from "../src/internal/V8Heap.ts"

  const measureAfter = Effect.fnUntraced(function* (type) {
    const { usedBytes } = yield* Heap
    const before = usedBytes()
    gc({ type })
    // Finalizers run in a later tick of the event loop.
    for (let tick = 0; tick < 50 && usedBytes() === before; tick++) yield* Effect.sleep(2)
    return usedBytes()
  })
  const sizes = Effect.forEach(["major", "minor", "major"], measureAfter).pipe(Effect.provide(layer))
  console.log(JSON.stringify(await Effect.runPromise(sizes)))
`

it("the heap is measured after each major collection, and not after a minor one, which leaves garbage", () => {
  const output = execFileSync(process.execPath, ["--expose-gc", "--input-type=module", "--eval", program], {
    cwd: import.meta.dirname,
    encoding: "utf8"
  })
  const [first, afterMinor, afterMajor] = JSON.parse(output) as [number, number, number]
  assert.isAbove(first, 0)
  assert.strictEqual(afterMinor, first)
  assert.notStrictEqual(afterMajor, first)
})

const programWithBuffers = `
  import { Heap } from "@effect-raft/core/RaftNode"
  import * as Effect from "effect/Effect"
  import { acquireGauge, layer } from "../src/internal/V8Heap.ts"

  const measure = Effect.gen(function* () {
    const { limitBytes, usedBytes } = yield* Heap
    const { percentFull } = yield* acquireGauge
    globalThis.cache = Buffer.alloc(600e6)
    gc()
    while (usedBytes() < limitBytes) yield* Effect.sleep(2)
    return percentFull()
  })
  console.log(await Effect.runPromise(measure.pipe(Effect.timeout("1 minute"), Effect.scoped, Effect.provide(layer))))
`

it("buffers that are larger than the heap's limit count for the quota, but do not make the heap look full", () => {
  const flags = ["--expose-gc", "--max-old-space-size=256", "--input-type=module"]
  const output = execFileSync(process.execPath, [...flags, "--eval", programWithBuffers], {
    cwd: import.meta.dirname,
    encoding: "utf8",
    env: { ...process.env, FORCE_COLOR: "0" }
  })
  assert.isAbove(Number(output), 0)
  assert.isBelow(Number(output), 50)
})

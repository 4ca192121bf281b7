/**
 * Tests what `V8Heap` measures: `usedBytes`, which counts towards a node's memory quota, and `percentFull`,
 * with which `/status` warns of a nearly full heap.
 *
 * Each test runs a small program in a child process with `--expose-gc`, so that it can start garbage
 * collections. A _major_ collection covers the whole heap, and a _minor_ one only the young objects.
 */
import { assert, it } from "@effect/vitest"
import { execFileSync } from "node:child_process"

/** Runs a major, a minor and another major collection, and prints `usedBytes` after each as a JSON array. */
const programWithCollections = `
  import { Heap } from "@effect-raft/core/RaftNode"
  import * as Effect from "effect/Effect"
  import { layer } from "../src/internal/V8Heap.ts"

  const measureAfter = Effect.fnUntraced(function* (type) {
    const { usedBytes } = yield* Heap
    const before = usedBytes()
    gc({ type })
    // V8Heap measures in a finalizer, which runs in a later tick of the event loop.
    for (let tick = 0; tick < 50 && usedBytes() === before; tick++) yield* Effect.sleep(2)
    return usedBytes()
  })
  const sizes = Effect.forEach(["major", "minor", "major"], measureAfter).pipe(Effect.provide(layer))
  console.log(JSON.stringify(await Effect.runPromise(sizes)))
`

it("the heap is measured after each major collection, and not after a minor one, which leaves garbage", () => {
  const flags = ["--expose-gc", "--input-type=module"]
  const output = execFileSync(process.execPath, [...flags, "--eval", programWithCollections], {
    cwd: import.meta.dirname,
    encoding: "utf8"
  })
  const [afterFirstMajor, afterMinor, afterSecondMajor] = JSON.parse(output) as [number, number, number]
  assert.isAbove(afterFirstMajor, 0)
  assert.strictEqual(afterMinor, afterFirstMajor)
  assert.notStrictEqual(afterSecondMajor, afterFirstMajor)
})

/**
 * Allocates a buffer, waits until `usedBytes` has reached the heap's limit, and prints `percentFull`. If the
 * buffer does not count for the quota, the wait times out, and the program fails.
 *
 * The quota ignores the first 256 MiB of buffers. The rest of the 600 MB still exceeds the limit of 256 MiB
 * that the test sets.
 */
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
    // With colors, `console.log` would put escape codes around the number.
    env: { ...process.env, FORCE_COLOR: "0" }
  })
  const percentFull = Number(output)
  assert.isAbove(percentFull, 0)
  assert.isBelow(percentFull, 50)
})

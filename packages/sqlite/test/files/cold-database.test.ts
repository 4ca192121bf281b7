/** A database whose pages are not in the page cache. The counters of the process stand in for the disk. */
import { lastHandler } from "@effect-raft/core/unstable"
import { describe, expect, it, onTestFinished, vi } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import * as NodeFs from "node:fs"
import * as TestStopwatch from "../../../../tests/support/TestStopwatch.ts"
import { databasePort } from "../../src/internal/files/Files.ts"
import { defaultLimits } from "../../src/internal/files/Generation.ts"
import * as Prewarm from "../../src/internal/files/Prewarm.ts"
import { QueryRuns } from "../../src/internal/sql/QueryRuns.ts"
import { evaluate, execute, replay } from "../support/Commands.ts"
import { temporaryDirectory, withSchema } from "../support/Files.ts"

const restoreAtEnd = (spy: { mockRestore(): void }) => onTestFinished(() => spy.mockRestore())

describe("a start", () => {
  const sizeBytes = 2_500_000

  /** Returns the offsets of the reads, once there are so many. */
  const prewarm = Effect.fnUntraced(function* (availableBytes: number, reads: number) {
    const path = `${yield* temporaryDirectory}/state.0.db`
    NodeFs.writeFileSync(path, new Uint8Array(sizeBytes))
    const handle = yield* Effect.promise(() => NodeFs.promises.open(path))
    const read = vi.spyOn(handle, "read")
    restoreAtEnd(vi.spyOn(NodeFs.promises, "open").mockResolvedValueOnce(handle))
    restoreAtEnd(vi.spyOn(process, "availableMemory").mockReturnValue(availableBytes))
    yield* Prewarm.start(path)
    expect(read).not.toHaveBeenCalled()
    yield* Effect.promise(() => handle.stat())
    yield* Effect.promise(() => vi.waitFor(() => expect(read).toHaveBeenCalledTimes(reads), { interval: 1 }))
    return read.mock.calls.map((call: ReadonlyArray<unknown>) => call[3])
  }, Effect.scoped)

  it.effect("reads the whole file in the background, also while a TestClock stands still", () =>
    Effect.map(prewarm(sizeBytes, 3), (offsets) => expect(offsets).toEqual([0, 2 ** 20, 2 ** 21]))
  )

  it.effect("reads nothing of a file that is larger than the available memory", () =>
    Effect.map(prewarm(sizeBytes - 1, 0), (offsets) => expect(offsets).toEqual([]))
  )
})

/** Each reading of the clock takes `stepMillis`, and each reading of the counter finds more blocks. */
const slowDown = (stepMillis: number, stepBlocks: number) => {
  let [millis, fsRead] = [1e9, 0]
  const usage = process.resourceUsage()
  restoreAtEnd(
    vi
      .spyOn(process, "resourceUsage")
      .mockImplementation(() => ({ ...usage, fsRead: (fsRead += stepBlocks) }))
  )
  onTestFinished(TestStopwatch.replace(() => (millis += stepMillis)))
  lastHandler.diskMillis = 0
}

const withRows = Effect.gen(function* () {
  const { state } = yield* withSchema(databasePort(defaultLimits)).open(yield* temporaryDirectory)
  const numbers = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 1000)"
  execute(state, `${numbers} INSERT INTO rows (value) SELECT i FROM n`)
  return state
})

it.effect.each([0, 8])("a slow replay is blamed on the disk only if it has read: %i blocks", (blocks) =>
  Effect.map(withRows, (state) => {
    const { writes } = evaluate(state, {}, (sql) => ({ success: sql.run`UPDATE rows SET value = 1` }))
    slowDown(10, blocks)
    replay(state, writes!)
    expect(lastHandler.diskMillis > 0).toBe(blocks > 0)
  })
)

describe("a statement of 1,000 rows", () => {
  const sum = Effect.fnUntraced(function* (stepMillis: number, stepBlocks: number, runs: QueryRuns) {
    const state = yield* withRows
    slowDown(stepMillis, stepBlocks)
    state.continued = runs
    const result = Result.try(() => state.query((sql) => sql.get`SELECT total(value) FROM rows`, 250_000))
    if (runs.pending === undefined) Result.getOrThrow(result)
    return { isMoved: runs.pending !== undefined, isBlamedOnDisk: lastHandler.diskMillis > 0 }
  })

  it.effect.each([
    ["moves to the child if it still reads from the disk after 50 ms", 10, 8, true],
    ["stays if it is slow without reading from the disk", 10, 0, false],
    ["stays if its reads from the disk are quick", 1, 8, false]
  ] as const)("%s", ([, stepMillis, stepBlocks, isMoved]) =>
    Effect.map(sum(stepMillis, stepBlocks, new QueryRuns(false)), (seen) =>
      expect(seen.isMoved).toBe(isMoved)
    )
  )

  it.effect.each([0, 8])(
    "of a live query stays, and is blamed on the disk only if it has read: %i blocks",
    (blocks) =>
      Effect.map(sum(10, blocks, new QueryRuns(true)), (seen) =>
        expect(seen).toEqual({ isMoved: false, isBlamedOnDisk: blocks > 0 })
      )
  )
})

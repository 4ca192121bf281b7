/** A database whose pages are not in the page cache. The counters of the process stand in for the disk. */
import { lastHandler } from "@effect-raft/core/unstable"
import { describe, expect, it, onTestFinished, vi } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import * as TestStopwatch from "../../../../tests/support/TestStopwatch.ts"
import { databasePort } from "../../src/internal/files/Files.ts"
import { defaultLimits } from "../../src/internal/files/Wal.ts"
import { QueryRuns } from "../../src/internal/sql/QueryRuns.ts"
import type { ReadSql } from "../../src/SqlMachine.ts"
import { evaluate, execute, replay } from "../support/Commands.ts"
import { temporaryDirectory, withSchema } from "../support/Files.ts"

const restoreAtEnd = (spy: { mockRestore(): void }) => onTestFinished(() => spy.mockRestore())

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
    state.earlierRuns = runs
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

it.effect("cold statements don't use up the slow statements that a query may have", () =>
  Effect.map(withRows, (state) => {
    slowDown(10, 8)
    const read = (sql: ReadSql) => {
      for (let above = 0; above < 9; above++) sql.get`SELECT total(value) FROM rows WHERE value > ${above}`
      return sql.get<{ n: number }>`SELECT count(a.value + b.value) AS n FROM rows a, rows b WHERE a.id <= 20`
        ?.n
    }
    expect(state.query(read, 15_000)).toBe(20_000)
  })
)

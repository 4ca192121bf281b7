/**
 * What `effect-raft sql --write --lines` sends, and what it reports when it fails halfway. It sends the lines
 * of its input in batches of 250, and each batch is one transaction. A fake `send` stands in for the
 * cluster.
 */
import { expect, it } from "@effect/vitest"
import * as Arr from "effect/Array"
import * as Effect from "effect/Effect"
import { CommandFailed, failed, outcomeUnknown, usage } from "../../src/ExitCode.ts"
import * as SqlLines from "../../src/client/SqlLines.ts"

/** The input. Each statement selects its own line number. */
const lines = Arr.range(1, 1000).map((number) => `SELECT ${number}`)

/**
 * Writes `lines`, while each batch that contains line 600 fails with this exit code. Returns the batches that
 * were applied, and the message of the final error.
 */
const failAtLine600 = Effect.fnUntraced(function* (exitCode: CommandFailed["exitCode"]) {
  const applied: Array<ReadonlyArray<string>> = []
  const send = (batch: ReadonlyArray<string>): Effect.Effect<number, CommandFailed> => {
    if (batch.includes("SELECT 600")) return Effect.fail(new CommandFailed({ message: "no", exitCode }))
    return Effect.sync(() => {
      applied.push(batch)
      // Each statement changes one row.
      return batch.length
    })
  }
  const { message } = yield* Effect.flip(SqlLines.write(lines.join("\n"), send))
  return { applied, message }
})

it.effect("when a line is refused, exactly the lines before it are applied, in a few batches", () =>
  Effect.gen(function* () {
    const { applied, message } = yield* failAtLine600(failed)
    expect(applied.flat()).toEqual(lines.slice(0, 599))
    // The refused batch is halved repeatedly. Sending its lines one by one would take about 100 batches.
    expect(applied.length).toBeLessThan(10)
    expect(message).toMatch(/^Stopped at line 600;.*changed rows: 599/)
  })
)

it.effect("a batch whose outcome is unknown is not sent again, and the error names its lines", () =>
  Effect.gen(function* () {
    const { applied, message } = yield* failAtLine600(outcomeUnknown)
    // Line 600 is in the third batch. If that were split and sent again, lines after 500 would be applied.
    expect(applied.flat()).toEqual(lines.slice(0, 500))
    expect(message).toContain("Lines 501 to 750 were applied either in full or not at all")
  })
)

/**
 * Writes `text` to a cluster that accepts everything. Returns the statements that were sent, and any error.
 */
const write = Effect.fnUntraced(function* (text: string) {
  const sent: Array<string> = []
  const error = yield* SqlLines.write(text, (batch) => Effect.sync(() => sent.push(...batch))).pipe(
    Effect.match({ onFailure: (failure) => failure, onSuccess: () => undefined })
  )
  return { sent, error }
})

// Each case has a wrapped statement, and the first of its lines that is not valid by itself.
it.effect.each([
  ["DELETE FROM notes\nWHERE id = 1;", 2],
  ["DELETE FROM notes\r\n\r\n-- Only one\r\nWHERE id = 1", 4],
  ["UPDATE notes SET text = 'a' WHERE id > 1\n  AND id < 3", 2],
  ["DELETE FROM notes /* not\nDELETE FROM tags\n*/ WHERE id = 1", 3],
  // In the remaining cases, each line begins like a statement.
  ["INSERT INTO notes\nVALUES (1, 'a')", 1],
  ["INSERT INTO notes VALUES (1, 'a'), (2, 'b') ON CONFLICT DO\nUPDATE SET text = 'a'", 1],
  ["WITH old AS (SELECT 1)\nDELETE FROM notes WHERE id IN old", 1],
  ["INSERT INTO notes VALUES (1, 'a\nDELETE FROM notes --')", 1]
] as const)("nothing is sent if a statement is wrapped: %j", ([wrapped, badLine]) =>
  Effect.gen(function* () {
    // The valid lines before it fill several batches.
    const { error, sent } = yield* write([...lines, wrapped].join("\n"))
    expect(sent).toEqual([])
    expect(error?.exitCode).toBe(usage)
    expect(error?.message).toContain(`Line ${lines.length + badLine} is not a whole statement`)
  })
)

it.effect("comments are skipped, but not text in quotes that looks like one", () =>
  Effect.gen(function* () {
    const insert = `INSERT INTO "a--b" VALUES ('it''s -- /* text', own_function(1))`
    const text = `-- Ann's rows\r\n${insert} -- one\r\n/*\nDELETE FROM notes\n*/\n;\n/* two */ DELETE FROM tags;`
    expect(yield* write(text)).toEqual({ sent: [insert, "DELETE FROM tags;"], error: undefined })
  })
)

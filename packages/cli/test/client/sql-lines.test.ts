/**
 * What `effect-raft sql --write --lines` has applied and reports when it fails halfway. It sends the lines of
 * its input in batches of 250, and each batch is one transaction. A fake `send` stands in for the cluster.
 */
import { expect, it } from "@effect/vitest"
import * as Arr from "effect/Array"
import * as Effect from "effect/Effect"
import { CommandFailed, failed, outcomeUnknown } from "../../src/ExitCode.ts"
import * as SqlLines from "../../src/client/SqlLines.ts"

/** The input. Each "statement" is just its own line number. */
const lines = Arr.range(1, 1000).map(String)

/**
 * Writes `lines`, while each batch that contains line 600 fails with this exit code. Returns the batches that
 * were applied, and the message of the final error.
 */
const failAtLine600 = Effect.fnUntraced(function* (exitCode: CommandFailed["exitCode"]) {
  const applied: Array<ReadonlyArray<string>> = []
  const send = (batch: ReadonlyArray<string>): Effect.Effect<number, CommandFailed> => {
    if (batch.includes("600")) return Effect.fail(new CommandFailed({ message: "no", exitCode }))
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

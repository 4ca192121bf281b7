/** The batches of `effect-raft sql --write --lines`. */
import { expect, it } from "@effect/vitest"
import * as Arr from "effect/Array"
import * as Effect from "effect/Effect"
import { CommandFailed, failed, outcomeUnknown } from "../../src/ExitCode.ts"
import * as SqlLines from "../../src/client/SqlLines.ts"

const lines = Arr.range(1, 1000).map(String)

const failAtLine600 = Effect.fnUntraced(function* (exitCode: CommandFailed["exitCode"]) {
  const applied: Array<ReadonlyArray<string>> = []
  const { message } = yield* SqlLines.write(lines.join("\n"), (batch) =>
    batch.includes("600")
      ? Effect.fail(new CommandFailed({ message: "no", exitCode }))
      : Effect.as(
          Effect.sync(() => applied.push(batch)),
          batch.length
        )
  ).pipe(Effect.flip)
  return { applied, message }
})

it.effect("when a line is refused, exactly the lines before it are applied, in a few batches", () =>
  Effect.gen(function* () {
    const { applied, message } = yield* failAtLine600(failed)
    expect(applied.flat()).toEqual(lines.slice(0, 599))
    expect(applied.length).toBeLessThan(10)
    expect(message).toMatch(/^Stopped at line 600;.*changed rows: 599/)
  })
)

it.effect("a batch whose outcome is unknown is not sent again, and the error names its lines", () =>
  Effect.gen(function* () {
    const { applied, message } = yield* failAtLine600(outcomeUnknown)
    expect(applied.flat()).toEqual(lines.slice(0, 500))
    expect(message).toContain("Lines 501 to 750 were applied either in full or not at all")
  })
)

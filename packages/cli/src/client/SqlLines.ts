/** `effect-raft sql --write --lines`: sends many statements in batches, each of which is one transaction. */
import * as Effect from "effect/Effect"
import { CommandFailed, failed, outcomeUnknown, unavailable } from "../ExitCode.ts"

/**
 * A batch fits into a request of the admin API, and keeps the leader's event loop for some tens of
 * milliseconds.
 */
const [maxBatchLines, maxBatchBytes] = [250, 60 * 1024]

interface Line {
  readonly number: number
  readonly statement: string
}

function* toBatches(text: string): Generator<ReadonlyArray<Line>> {
  let batch: Array<Line> = []
  let batchBytes = 0
  for (const [index, statement] of text.split("\n").entries()) {
    if (statement.trim() === "") continue
    const bytes = Buffer.byteLength(JSON.stringify(statement))
    if (batch.length === maxBatchLines || (batch.length > 0 && batchBytes + bytes > maxBatchBytes)) {
      yield batch
      batch = []
      batchBytes = 0
    }
    batch.push({ number: index + 1, statement })
    batchBytes += bytes
  }
  if (batch.length > 0) yield batch
}

/** Returns the number of changed rows. `send` applies all of its statements or none. */
export const write = Effect.fnUntraced(function* (
  text: string,
  send: (statements: ReadonlyArray<string>) => Effect.Effect<number, CommandFailed>
) {
  let changedRows = 0

  const stopAt = (batch: ReadonlyArray<Line>, { exitCode, message }: CommandFailed) => {
    const [first, last] = [batch[0]!.number, batch.at(-1)!.number]
    const rest =
      exitCode === outcomeUnknown
        ? `Lines ${first} to ${last} were applied either in full or not at all, and later lines were not applied`
        : "This line and later ones were not"
    return new CommandFailed({
      message: `Stopped at line ${first}; any earlier lines were applied (changed rows: ${changedRows}). ${rest}. ${message}`,
      // The code `unavailable` would promise that the whole input can be run again.
      exitCode: exitCode === unavailable && changedRows > 0 ? failed : exitCode
    })
  }

  /**
   * A refused batch is sent again in halves. That finds the line that fails, and helps a batch that exceeds a
   * command's limits.
   */
  const writeBatch = (batch: ReadonlyArray<Line>): Effect.Effect<void, CommandFailed> =>
    Effect.matchEffect(send(batch.map(({ statement }) => statement)), {
      onSuccess: (rows) => Effect.sync(() => void (changedRows += rows)),
      onFailure: (error) => {
        if (batch.length === 1 || error.exitCode === outcomeUnknown || error.exitCode === unavailable)
          return Effect.fail(stopAt(batch, error))
        const half = Math.ceil(batch.length / 2)
        return Effect.forEach([batch.slice(0, half), batch.slice(half)], writeBatch, { discard: true })
      }
    })

  for (const batch of toBatches(text)) yield* writeBatch(batch)
  return changedRows
})

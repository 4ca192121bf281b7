/**
 * Implements `effect-raft sql --write --lines`, whose input has one SQL statement on each line.
 *
 * Once `SqlInput` has checked all lines, they are sent in order, in batches. Each batch is one transaction,
 * but the input as a whole is not. The first line that fails stops the run, and the lines before it stay
 * applied, so the error tells the user where to resume.
 */
import * as Effect from "effect/Effect"
import { CommandFailed, failed, outcomeUnknown, unavailable } from "../ExitCode.ts"
import { type Line, toLines } from "./SqlInput.ts"

/** Limits the time for which one batch blocks the leader's event loop to some tens of milliseconds. */
const maxBatchLines = 250
/** Keeps a batch within the 64 KiB that the admin API accepts as the body of a request. */
const maxBatchBytes = 60 * 1024

/**
 * Applies the statements in `text`, and returns the total number of changed rows. `send` must apply either
 * all of the statements that it is given or none, and return the number of rows that they changed.
 */
export const write = Effect.fnUntraced(function* (
  text: string,
  send: (statements: ReadonlyArray<string>) => Effect.Effect<number, CommandFailed>
) {
  /** The rows changed by all batches that have succeeded so far. */
  let changedRows = 0

  /**
   * Sends a batch. If it is refused, its two halves are sent in turn, and split again if necessary. That
   * narrows a failure down to a single line, and it gets a batch through that was only too large for the
   * limits of one Raft command.
   */
  const writeBatch = (batch: ReadonlyArray<Line>): Effect.Effect<void, CommandFailed> =>
    Effect.matchEffect(send(batch.map(({ statement }) => statement)), {
      onSuccess: (rows) =>
        Effect.sync(() => {
          changedRows += rows
        }),
      onFailure: (error) => {
        // Only a refused batch is split. After an unknown outcome, sending its lines again could apply them
        // twice, and smaller batches don't help if the cluster is unavailable.
        const wasRefused = error.exitCode !== outcomeUnknown && error.exitCode !== unavailable
        if (batch.length === 1 || !wasRefused) return Effect.fail(stoppedAt(batch, error, changedRows))
        const half = Math.ceil(batch.length / 2)
        return Effect.forEach([batch.slice(0, half), batch.slice(half)], writeBatch, { discard: true })
      }
    })

  for (const batch of toBatches(yield* toLines(text))) yield* writeBatch(batch)
  return changedRows
})

/** A line that exceeds {@link maxBatchBytes} by itself gets a batch of its own. */
function* toBatches(lines: ReadonlyArray<Line>): Generator<ReadonlyArray<Line>> {
  let batch: Array<Line> = []
  let batchBytes = 0
  for (const line of lines) {
    const bytes = Buffer.byteLength(JSON.stringify(line.statement))
    if (batch.length === maxBatchLines || (batch.length > 0 && batchBytes + bytes > maxBatchBytes)) {
      yield batch
      batch = []
      batchBytes = 0
    }
    batch.push(line)
    batchBytes += bytes
  }
  if (batch.length > 0) yield batch
}

/** The error that ends the run at `batch`. It says which lines were applied, followed by the cause. */
const stoppedAt = (
  batch: ReadonlyArray<Line>,
  { exitCode, message }: CommandFailed,
  changedRows: number
): CommandFailed => {
  const first = batch[0]!.number
  const last = batch.at(-1)!.number
  const fateOfRest =
    exitCode === outcomeUnknown
      ? `Lines ${first} to ${last} were applied either in full or not at all, and later lines were not applied`
      : "This line and later ones were not"
  return new CommandFailed({
    message: `Stopped at line ${first}; any earlier lines were applied (changed rows: ${changedRows}). ${fateOfRest}. ${message}`,
    // The exit code `unavailable` promises that nothing has changed, so that a script may run the whole input
    // again. That is no longer true once an earlier batch has changed rows.
    exitCode: exitCode === unavailable && changedRows > 0 ? failed : exitCode
  })
}

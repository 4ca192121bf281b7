/**
 * Evaluates commands on the leader, and records their writes for `Replay`.
 *
 * A statement is logged only if it has succeeded or has violated a constraint. Both follow from the rows, so
 * every node with the same rows gets the same result.
 */
import type { CaptureContext, Evaluation } from "@effect-raft/core/unstable"
import { QueryTooExpensive, QuotaExceeded } from "@effect-raft/core/RaftError"
import { CommandDefect } from "@effect-raft/core/StateMachine"
import type { Batch, Database } from "./Database.ts"
import { Recording } from "./Recording.ts"
import { replay, replayStatements } from "./Replay.ts"
import { defaultMaxRows } from "./RowBudget.ts"
import * as Sqlite from "./Sqlite.ts"
import * as Writes from "./Writes.ts"

const evaluate = (database: Database, batch: () => void): void => {
  database.checkFault()
  // FTS5 writes its index at each savepoint, and must do so as in the replay.
  const kept = database.statements.virtualTables.size > 0 ? undefined : []
  database.batch = { usedBytes: database.maintain(database.transaction.usedBytes), kept }
  try {
    batch()
  } finally {
    database.batch = undefined
    database.checkFault()
    database.maintain(() => database.transaction.batch.close(false))
  }
}

const capture = (database: Database, context: CaptureContext, run: () => boolean): Uint8Array | undefined => {
  const { batch, budget, transaction } = database
  if (batch === undefined) throw new Error("capture must be called within evaluate")
  database.useGuards(context.overQuota !== undefined)
  let { usedBytes } = batch
  const recording = new Recording(context, () => {
    usedBytes = database.maintain(transaction.usedBytes)
    return usedBytes - batch.usedBytes
  })
  let writes: Uint8Array | undefined
  database.recording = recording
  try {
    writes = recording.finish(budget.run(defaultMaxRows, run))
    if (writes !== undefined) batch.usedBytes = usedBytes
    return writes
  } catch (thrown) {
    const cause = recording.failure ?? thrown
    if (cause instanceof CommandDefect || cause instanceof QuotaExceeded) throw cause
    throw new CommandDefect(
      cause instanceof QueryTooExpensive && cause.bound === "maxQueryRows"
        ? recording.toLimitError(`has read more than ${cause.limit} rows (maxQueryRows)`)
        : cause
    )
  } finally {
    database.recording = undefined
    database.checkFault()
    if (batch.kept === undefined) database.maintain(() => transaction.command.close(writes !== undefined))
    else if (writes !== undefined) batch.kept.push(writes)
    else if (recording.hasWritten) database.maintain(() => undoWithoutSavepoint(database, batch))
  }
}

/** Happens at most once in a batch, because its later commands get savepoints. */
const undoWithoutSavepoint = (database: Database, batch: Batch): void => {
  database.transaction.batch.close(false)
  database.transaction.batch.open(false)
  for (const bytes of batch.kept!)
    replayStatements(database, Writes.decode(bytes), ({ detail }) => {
      throw new Error(`a command could not be repeated on the same rows: ${detail}`)
    })
  batch.kept = undefined
}

export const evaluation: Evaluation<Database> = {
  engine: Sqlite.describeEngine,
  evaluate,
  capture,
  replay,
  countChanges: Writes.countChanges
}

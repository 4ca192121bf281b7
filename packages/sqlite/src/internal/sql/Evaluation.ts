/**
 * Evaluates commands on the leader, and replays their writes on every node.
 *
 * What was evaluated must replay, or one entry stops all nodes. So a statement is logged only if it has succeeded or has
 * violated a constraint, which both follow from the rows. It is replayed with the same text, triggers, time and random numbers.
 */
import type { CaptureContext, Evaluation } from "@effect-raft/core/OnDisk"
import { QueryTooExpensive, QuotaExceeded } from "@effect-raft/core/RaftError"
import { CommandDefect } from "@effect-raft/core/StateMachine"
import type { Batch, Database } from "./Database.ts"
import { Recording, toLimitError } from "./Recording.ts"
import { defaultMaxRows } from "./RowBudget.ts"
import * as Values from "./Values.ts"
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
      cause instanceof QueryTooExpensive
        ? toLimitError(`has read more than ${cause.limit} rows (maxQueryRows)`)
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
  for (const bytes of batch.kept!) replayStatements(database, Writes.decode(bytes))
  batch.kept = undefined
}

/** Without a savepoint, rules or limits: the leader has run these statements on the same rows. */
const replay = (database: Database, bytes: Uint8Array): void => {
  const { statements, tracker, transaction } = database
  database.checkFault()
  database.maintain(() => {
    const command = Writes.decode(bytes)
    database.useGuards(command.isOverQuota)
    transaction.begin()
    tracker.beforeReplay(command.writes)
    try {
      replayStatements(database, command)
    } finally {
      tracker.capture.listener = undefined
    }
    // FTS5 holds new terms in memory until a savepoint or a commit. Nodes commit at different times, but must build one index.
    if (statements.virtualTables.size > 0) {
      transaction.command.open(false)
      transaction.command.close(true)
    }
  })
}

const replayStatements = (database: Database, command: ReturnType<typeof Writes.decode>): void => {
  database.environment.entry = { index: command.seed, timestampMillis: command.timestampMillis }
  for (const write of command.writes) replayStatement(database, write)
  database.environment.entry = undefined
}

const replayStatement = (database: Database, write: Writes.Write): void => {
  const statement = database.statements.getUnchecked(write.text)
  database.environment.draws = write.draws
  let changes: number
  let violation = 0
  try {
    changes = Number(statement.run(...write.values).changes)
  } catch (cause) {
    violation = Values.violationOf(cause)
    if (violation === 0) throw cause
    changes = database.transaction.lastChanges()
  }
  // A row may violate two constraints. Which of them SQLite reports makes no difference to the state.
  if (changes !== write.changes || (violation === 0) !== (write.violation === 0))
    throw new Error(
      `the database differs from the leader's: a statement has ${describeOutcome({ changes, violation })} here, but has ${describeOutcome(write)} there: ${write.text.slice(0, 200)}`
    )
}

const describeOutcome = ({ changes, violation }: Pick<Writes.Write, "changes" | "violation">): string =>
  `changed ${changes} rows${violation === 0 ? "" : ` and violated a constraint (code ${violation})`}`

const cpuMillis = (): number => {
  const { system, user } = process.threadCpuUsage()
  return (system + user) / 1000
}

export const evaluation: Evaluation<Database> = {
  evaluate,
  capture,
  replay,
  cpuMillis,
  countChanges: Writes.countChanges
}

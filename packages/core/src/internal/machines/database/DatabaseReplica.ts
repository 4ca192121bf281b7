/**
 * Makes the replica of any state machine, in memory or in files. For a SQL machine it wraps the plain
 * `Replica`, and adds three pieces of replicated state:
 *
 * - The _state name_, which identifies the contents of the database. The leader evaluates a command by
 *   running its handler, and logs the writes with the name of the state that it ran on. On any other state
 *   that entry is stale, and has no effect.
 * - The _engine_, which is the SQLite version that the log has named last (see `ReplayCheck`).
 * - The history of the migrations, whose scripts come from the log and change the database in place.
 */
import * as MutableRef from "effect/MutableRef"
import type { Machine } from "../definition/Machine.ts"
import type { StateBackend } from "../definition/StateBackend.ts"
import type { LogClock } from "../model/ApplyMeta.ts"
import type { LogEntry } from "../../raft/model/LogEntry.ts"
import type { LogIndex } from "../../raft/model/LogIndex.ts"
import { type MigrationHistory as History, nameStateAt, type StateName } from "../model/SnapshotMeta.ts"
import * as Replica from "../replica/Replica.ts"
import type { Replicas } from "../replica/Replicas.ts"
import { ScheduleTable } from "../schedule/ScheduleTable.ts"
import * as EntryResult from "../sessions/EntryResult.ts"
import * as DatabaseBackend from "./DatabaseBackend.ts"
import * as EvaluatedCommand from "./EvaluatedCommand.ts"
import * as MigrationHistory from "./MigrationHistory.ts"
import type { Position } from "./DatabasePosition.ts"
import { ReplayCheck } from "./ReplayCheck.ts"
import { RowStore } from "./RowStore.ts"
import { Kind } from "../model/EntryKinds.ts"

export interface DatabaseReplica extends Replica.Replica {
  /** Identifies the current contents of the database, so that a stale entry can be detected. */
  readonly stateName: () => StateName
  readonly replayCheck: ReplayCheck
  /** The migrations that the database has had. Each change makes a new object. */
  readonly migrations: () => History
  /** The index of the entry that has applied the last of those migrations. */
  readonly migrationIndex: () => LogIndex | undefined
}

/** The open files of the machine that has `databasePort`. */
export interface OpenFiles {
  readonly files: { readonly state: unknown }
  /** The position of their last commit; `undefined` if there has been none. */
  readonly position: Position | undefined
}

/**
 * Wraps a backend in the interceptors of its machine, and then makes it use the open files, if there are any.
 * The default for `inner` is an in-memory backend.
 */
type WrapBackend = (inner?: StateBackend) => StateBackend

/** Returns the replica of the SQL machine. A node has at most one. */
export const find = ({ all }: Replicas): DatabaseReplica | undefined =>
  all.find((replica): replica is DatabaseReplica => replica.machine.isDatabase)

/**
 * Makes the replica of any state machine. It begins with the initial state, or continues from the last commit
 * of its `open` files.
 */
export const make = (
  machine: Machine,
  open?: OpenFiles,
  liveQueryLimits?: Replica.Options["liveQueryLimits"]
): Replica.Replica => {
  const { files, position } = open ?? {}
  // A replica counts as being in files if it has an `openedIndex`, even if that is 0.
  const openedIndex = open === undefined ? undefined : (position?.meta.lastIndex ?? 0)
  const options = { liveQueryLimits, openedIndex }
  const wrapBackend: WrapBackend = (inner) => {
    const backend = Replica.makeBackend(machine, inner)
    return files === undefined ? backend : DatabaseBackend.inFiles(backend, files.state)
  }
  const replica = machine.isDatabase
    ? makeSqlReplica(machine, options, wrapBackend)
    : Replica.make(machine, { ...options, initial: () => wrapBackend() })
  if (position === undefined) return replica
  // The files already have the state. Everything else is restored from the position, as from a snapshot.
  const restoration = replica.restore(position.meta.machines![0]!, position.meta.lastIndex)
  restoration.add(position.tables)
  restoration.finish()
  return replica
}

const makeSqlReplica = (
  machine: Machine,
  options: Replica.Options,
  wrapBackend: WrapBackend
): DatabaseReplica => {
  const { scheduleRows } = machine
  const stateName = MutableRef.make(nameStateAt(0))
  const replayCheck = new ReplayCheck(machine.name, machine.evaluation!.engine())
  /** The current backend. `Replica.make` sets it at once, by calling `makeBackend`. */
  let backend: StateBackend
  // If the database has a table for the schedule, the scheduled items are rows of it.
  const schedule = new ScheduleTable(
    scheduleRows && (() => new RowStore(() => scheduleRows(backend.applied.state)))
  )
  const makeBackend = () => {
    backend = wrapBackend(DatabaseBackend.make(machine, schedule, stateName, replayCheck))
    return backend
  }
  const inner = Replica.make(machine, { ...options, schedule, initial: makeBackend })
  let migrations = MigrationHistory.empty
  let migrationIndex: LogIndex | undefined

  /**
   * Applies a `Migration` entry, which names the leader's engine and may have scripts to run. `MigrationPlan`
   * computes the outcome in advance for the files, so it must be kept in step with this function.
   */
  const applyMigration = ({ index, payload }: LogEntry, clock: LogClock): EntryResult.EntryResult => {
    if (inner.lifecycle() === "Absent") inner.create(0)
    const { change, engine } = MigrationHistory.decodeEntry(payload)
    const countBefore = migrations.hashes.length
    // For other entries `Replica.advance` does this, but that is not called for a machine's own migrations.
    backend.applied.reach(index)
    replayCheck.setEngine(engine, index)
    migrations = MigrationHistory.applyChange(migrations, change, (next) => backend.migrate!(next, clock))
    if (migrations.hashes.length > countBefore) migrationIndex = index
    return EntryResult.done
  }

  return {
    ...inner,
    stateName: () => stateName.current,
    replayCheck,
    migrations: () => migrations,
    migrationIndex: () => migrationIndex,
    // For an in-memory machine this is the last upgrade. A database has no versions, but a change of engine
    // has the same consequence: a binary with the new engine may be unable to replay the entries before it.
    changeIndex: () => replayCheck.saved.engineChangeIndex ?? 0,
    stateStatus: () => ({
      engine: replayCheck.ownEngine,
      ...(machine.migrations && {
        migrations: MigrationHistory.toStatus(migrations, machine.migrations.list.length)
      })
    }),
    applyEntry: (entry, clock, decoded) => {
      // A migration, or a change of the quota's alarm, changes what a handler would do. So it renames the
      // state, which makes all commands stale that were evaluated before it.
      const renamesState = entry.kind === Kind.Migration || entry.kind === Kind.Alarm
      if (!renamesState || inner.lifecycle() === "Removed") return inner.applyEntry(entry, clock, decoded)
      MutableRef.set(stateName, nameStateAt(entry.index))
      return entry.kind === Kind.Migration ? applyMigration(entry, clock) : inner.applyEntry(entry, clock)
    },
    // The log has a command's name and caller, but not its payload.
    readCommand: (envelope) => {
      const evaluated = EvaluatedCommand.decode(envelope)
      return evaluated && EvaluatedCommand.toNameAndCaller(evaluated)
    },
    snapshot: () => {
      const { chunks, section } = inner.snapshot()
      return {
        chunks,
        section: {
          ...section,
          ...(migrations !== MigrationHistory.empty && { migrations }),
          ...(migrationIndex !== undefined && { migrationIndex }),
          stateName: stateName.current,
          ...replayCheck.saved
        }
      }
    },
    restore: (section, index) => {
      const restoration = inner.restore(section, index)
      const finish = (): void => {
        restoration.finish()
        MutableRef.set(stateName, section.stateName ?? nameStateAt(0))
        replayCheck.restore(section)
        migrations = section.migrations ?? MigrationHistory.empty
        migrationIndex = section.migrationIndex
      }
      return { ...restoration, finish }
    }
  }
}

/**
 * Wraps the replica of a machine whose commands are evaluated. It adds what only such a state has: its name,
 * its engine, and the history of the migrations, whose scripts come from the log and change it in place.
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
  /** Identifies the current version of the state, so that a stale evaluation can be detected. */
  readonly stateName: () => StateName
  readonly replayCheck: ReplayCheck
  /** The migrations that the state has had. Replaced at each change. */
  readonly migrations: () => History
  /** The index of the entry that has applied the last of them. */
  readonly migrationIndex: () => LogIndex | undefined
}

/** The open files of the machine that has `databasePort`. */
export interface OpenFiles {
  readonly files: { readonly state: unknown }
  readonly position: Position | undefined
}

/** Wraps a backend, by default one in memory, in the interceptors of its machine and then in its files. */
type Complete = (inner?: StateBackend) => StateBackend

/** A node has at most one. */
export const find = ({ all }: Replicas): DatabaseReplica | undefined =>
  all.find((replica): replica is DatabaseReplica => replica.machine.isDatabase)

/** Makes the replica of any machine: with its initial state, or with the one in its `open` files. */
export const make = (
  machine: Machine,
  open?: OpenFiles,
  liveQueryLimits?: Replica.Options["liveQueryLimits"]
): Replica.Replica => {
  const { files, position } = open ?? {}
  const options = { liveQueryLimits, openedIndex: open && (position?.meta.lastIndex ?? 0) }
  const complete: Complete = (inner) => {
    const backend = Replica.makeBackend(machine, inner)
    return files === undefined ? backend : DatabaseBackend.inFiles(backend, files.state)
  }
  const replica = machine.isDatabase
    ? makeEvaluated(machine, options, complete)
    : Replica.make(machine, { ...options, initial: () => complete() })
  if (position === undefined) return replica
  const restoration = replica.restore(position.meta.machines![0]!, position.meta.lastIndex)
  restoration.add(position.tables)
  restoration.finish()
  return replica
}

const makeEvaluated = (machine: Machine, options: Replica.Options, complete: Complete): DatabaseReplica => {
  const { scheduleRows } = machine
  const stateName = MutableRef.make(nameStateAt(0))
  const replayCheck = new ReplayCheck(machine.name, machine.evaluation!.engine())
  let backend: StateBackend
  const schedule = new ScheduleTable(
    scheduleRows && (() => new RowStore(() => scheduleRows(backend.applied.state)))
  )
  const initial = () => (backend = complete(DatabaseBackend.make(machine, schedule, stateName, replayCheck)))
  const inner = Replica.make(machine, { ...options, schedule, initial })
  let migrations = MigrationHistory.empty
  let migrationIndex: LogIndex | undefined

  /** `MigrationPlan` predicts these changes. */
  const applyMigration = ({ index, payload }: LogEntry, clock: LogClock): EntryResult.EntryResult => {
    if (inner.lifecycle() === "Absent") inner.create(0)
    const { change, engine } = MigrationHistory.decodeEntry(payload)
    const { length } = migrations.hashes
    backend.applied.reach(index)
    replayCheck.setEngine(engine, index)
    migrations = MigrationHistory.applyChange(migrations, change, (next) => backend.migrate!(next, clock))
    if (migrations.hashes.length > length) migrationIndex = index
    return EntryResult.done
  }

  return {
    ...inner,
    stateName: () => stateName.current,
    replayCheck,
    migrations: () => migrations,
    migrationIndex: () => migrationIndex,
    // A database has no versions, but a binary with the next engine may be unable to replay the entries of
    // the previous one.
    changeIndex: () => replayCheck.saved.engineChangeIndex ?? 0,
    stateStatus: () => ({
      engine: replayCheck.ownEngine,
      ...(machine.migrations && {
        migrations: MigrationHistory.toStatus(migrations, machine.migrations.list.length)
      })
    }),
    applyEntry: (entry, clock, decoded) => {
      const changesStateName = entry.kind === Kind.Migration || entry.kind === Kind.Alarm
      if (!changesStateName || inner.lifecycle() === "Removed") return inner.applyEntry(entry, clock, decoded)
      MutableRef.set(stateName, nameStateAt(entry.index))
      return entry.kind === Kind.Migration ? applyMigration(entry, clock) : inner.applyEntry(entry, clock)
    },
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

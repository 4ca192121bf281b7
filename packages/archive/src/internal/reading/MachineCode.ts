/**
 * Finds the code of the state machines that an archived backup or log refers to, among the classes that the
 * user has passed. `Export` needs it to replay entries, and `Log` to decode them.
 *
 * A log entry refers to its state machine by an _id_, the hash of its name. The names are in the backup, and
 * in the headers of the segments, the objects that hold the log.
 */
import type * as Backup from "@effect-raft/core/Backup"
import { type AnyClass, machineIdOf } from "@effect-raft/core/unstable"
import * as Effect from "effect/Effect"
import * as Segment from "../Segment.ts"
import { ArchiveError } from "./ArchiveError.ts"
import { invalid, type ReadOptions } from "./Reader.ts"

/** The name of a state machine, and whether it is in memory or a SQL machine. */
type MachineName = Segment.Segment["machines"][number]

/** The public options declare only the `key` of a state machine's class. Its code is in `internals`. */
const internalsOf = (machineClass: { readonly key: string }) => (machineClass as AnyClass).internals

/**
 * Finds the code of a state machine in the user's options.
 *
 * The user may pass several classes with the same name. We take the newest one that still includes
 * `startVersion`, the version at which a replay begins, because an application may delete its old versions
 * from later classes. If none includes it, or no `startVersion` is given, we take the newest of all.
 */
export const findCode = (
  { machines = [], makeDatabase }: ReadOptions,
  { kind, name }: MachineName,
  startVersion = Infinity
): AnyClass["internals"] | undefined => {
  if (kind === "Database" && makeDatabase !== undefined) return internalsOf(makeDatabase(name))
  const newestFirst = machines
    .map(internalsOf)
    .filter(({ machine }) => machine.name === name && Segment.describeMachine(machine).kind === kind)
    .toSorted((a, b) => b.machine.version - a.machine.version)
  return newestFirst.find(({ machine }) => machine.firstVersion <= startVersion) ?? newestFirst[0]
}

const toMachineName = (machineClass: { readonly key: string }): MachineName =>
  Segment.describeMachine(internalsOf(machineClass).machine)

/** What the segments of a replay say about the state machines. */
export interface MachinesInLog {
  /** The state machines that the segments' headers name, by id. */
  readonly machinesById: Map<number, MachineName>
  /** The ids of the state machines that have entries to apply. */
  readonly idsWithEntries: Set<number>
}

type SnapshotMeta = Backup.BackupHeader["snapshot"]

/**
 * The state machines that take part in the replay: those that are in the backup or have entries after it,
 * unless they were removed before the backup was taken.
 */
const findReplayedMachines = (
  options: ReadOptions,
  { idsWithEntries, machinesById }: MachinesInLog,
  meta: SnapshotMeta
): ReadonlyArray<MachineName> => {
  const replayed = new Map<number, MachineName>()
  // An entry has only an id. Its name and kind come from a segment's header, or else from the user's classes.
  // If neither knows the id, it gets a placeholder that no class matches, so that it is reported as missing.
  for (const { name, kind } of options.machines?.map(toMachineName) ?? [])
    if (idsWithEntries.has(machineIdOf(name))) replayed.set(machineIdOf(name), { name, kind })
  for (const id of idsWithEntries) {
    const known = machinesById.get(id) ?? replayed.get(id)
    replayed.set(id, known ?? { name: `the state machine with the id ${id}`, kind: "Memory" })
  }
  // In a backup, only a SQL machine has a `stateName`.
  for (const { name, stateName } of meta.machines ?? [])
    replayed.set(machineIdOf(name), { name, kind: stateName === undefined ? "Memory" : "Database" })
  for (const { name } of meta.removed ?? []) replayed.delete(machineIdOf(name))
  return Array.from(replayed.values())
}

/**
 * Returns the code of each state machine to replay, and the names of those that `sqlOnly` leaves out. Fails
 * if any code is missing.
 */
export const selectForReplay = Effect.fnUntraced(function* (
  options: ReadOptions & { readonly sqlOnly?: boolean | undefined },
  inLog: MachinesInLog,
  meta: SnapshotMeta
) {
  const all = findReplayedMachines(options, inLog, meta)
  const hasDatabase = all.some(({ kind }) => kind === "Database")
  if (options.sqlOnly === true && !hasDatabase)
    return yield* invalid("sqlOnly (--sql-only): the cluster had no SQL database at that time")
  const omitted = all.filter(({ kind }) => options.sqlOnly === true && kind === "Memory")
  const wanted = all.filter((machine) => !omitted.includes(machine))
  const codeOfWanted = wanted.map((machine) => {
    // A state machine that is not in the backup is created during the replay, possibly at version 0.
    const versionInBackup = meta.machines?.find(({ name }) => name === machine.name)?.version ?? 0
    return findCode(options, machine, versionInBackup)
  })
  const missing = wanted.filter((_, at) => codeOfWanted[at] === undefined).map(({ name }) => name)
  if (missing.length > 0) {
    const detail =
      `The replay needs the code of ${missing.join(", ")}. Add each class to machines (--module FILE, a module that exports it)` +
      (hasDatabase ? ", or export the SQL database alone with sqlOnly (--sql-only)" : "")
    return yield* new ArchiveError({ reason: "MachineMissing", detail })
  }
  return {
    machines: codeOfWanted.filter((code) => code !== undefined),
    omitted: omitted.map(({ name }) => name)
  }
})

/**
 * A state on disk, such as a SQL database. The leader evaluates its commands, and all nodes replay them. Scripts from the log
 * migrate it in place, it is scrubbed, and its files take the place of its snapshots.
 */
import { constVoid } from "effect/Function"
import type { Machine } from "../machine/Machine.ts"
import type { StateBackend } from "../machine/StateBackend.ts"
import type { LogClock } from "../model/ApplyMeta.ts"
import { CommandDefect } from "../model/Handler.ts"
import * as UpgradeEntry from "../model/UpgradeEntry.ts"
import * as Replay from "../evaluation/Replay.ts"
import type { ScheduleTable } from "../schedule/ScheduleTable.ts"
import * as MemoryBackend from "./MemoryBackend.ts"

/** Without {@link inFiles}, as in a node without a directory, the state's `Structure` takes and restores the snapshots. */
export const make = (machine: Machine, schedule: ScheduleTable): StateBackend => {
  const { migrations, scrub } = machine
  const structure = MemoryBackend.make(machine)
  const { applied } = structure

  /**
   * An entry that creates the machine lacks the scripts of the versions that its leader's binary has deleted, so this
   * binary's own come first.
   */
  const runScripts: StateBackend["upgrade"] = (to, clock, payload) => {
    const { state, version } = applied.current
    const carried = UpgradeEntry.decodeScripts(payload).slice(version - to)
    if (migrations === undefined || to - carried.length > machine.version) return undefined
    const scripts = [...migrations.scripts.slice(version + 1, to + 1 - carried.length), ...carried]
    try {
      migrations.run(state, scripts, { ...clock, machineVersion: version })
      return undefined
    } catch (cause) {
      if (cause instanceof CommandDefect) return cause.message
      throw cause
    }
  }

  return {
    ...structure,
    ...Replay.make(machine.evaluation!, applied, schedule),
    beforeEntry: (from, to, isPresent) => {
      if (isPresent && scrubStep(from) !== scrubStep(to)) scrub?.(applied.current.state)
    },
    // A binary without the version runs the scripts too: only if they succeed is it too old.
    upgrade: (to, clock, payload) => runScripts(to, clock, payload) ?? structure.upgrade(to, clock, payload)
  }
}

/** The interval decides the contents of the state, so it is the same in every release and configuration. */
const scrubStep = ({ timestampMillis }: LogClock): number => Math.floor(timestampMillis / 2_000)

/** Continues with the `state` of open files. `DiskState` copies and replaces those, so snapshots leave the state out. */
export const inFiles = (backend: StateBackend, state: unknown): StateBackend => {
  backend.adopt(state, { index: 0, version: backend.applied.version })
  return {
    ...backend,
    snapshot: () => [],
    restore: (origin) => ({ add: constVoid, finish: () => backend.adopt(state, origin) })
  }
}

/**
 * A state on disk, such as a SQL database. The leader evaluates its commands, and all nodes replay them. Scripts from the log
 * migrate it in place, it is scrubbed, and its files take the place of its snapshots.
 */
import { constVoid } from "effect/Function"
import type { Machine } from "../definition/Machine.ts"
import { describeBatch } from "../definition/MigrationList.ts"
import type { StateBackend } from "../definition/StateBackend.ts"
import type { LogClock } from "../model/ApplyMeta.ts"
import { lastHandler } from "../model/Handler.ts"
import * as StateDigest from "../../raft/model/StateDigest.ts"
import { StorageError } from "../../raft/ports/RaftStorage.ts"
import { explainFault } from "../database/MigrationHistory.ts"
import * as Replay from "../database/Replay.ts"
import type { ScheduleTable } from "../schedule/ScheduleTable.ts"
import * as MemoryBackend from "./MemoryBackend.ts"

/** Without {@link inFiles}, as in a node without a directory, the state's `Structure` takes and restores the snapshots. */
export const make = (machine: Machine, schedule: ScheduleTable): StateBackend => {
  const { migrations, scrub } = machine
  const structure = MemoryBackend.make(machine)
  const { applied } = structure
  const replay = Replay.make(machine, applied, schedule)

  const migrate: NonNullable<StateBackend["migrate"]> = (batch, clock) => {
    const { state } = applied.current
    const name = describeBatch(batch)
    replay.replayCheck.beforeMigration(name, clock.index)
    lastHandler.machine = machine.name
    lastHandler.name = name
    try {
      const scripts = batch.migrations.map(({ sql }) => sql)
      const failure = migrations!.run(state, scripts, clock)
      if (failure !== undefined) return failure
    } catch (cause) {
      throw cause instanceof StorageError ? explainFault(`${name} of ${machine.name}`, cause) : cause
    }
    applied.change(state, clock.index)
    return undefined
  }

  return {
    ...structure,
    ...replay,
    beforeEntry: (from, to, isPresent) => {
      if (isPresent && scrubStep(from) !== scrubStep(to)) scrub?.(applied.current.state)
    },
    migrate,
    // The digest of a large state covers only some rows at a time, but every digest must show a replay that has differed.
    digest: () => {
      const history = `${replay.stateName.current.join()} ${replay.replayCheck.saved.differences ?? 0}`
      return StateDigest.combine([
        StateDigest.ofChunks([new TextEncoder().encode(history)]),
        structure.digest()
      ])
    }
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

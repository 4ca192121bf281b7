/**
 * What the next entry will do to a state in files, if it runs migrations. The files run and commit those before the entry is
 * applied (see docs/decisions/slow-sql.md), so they need the position after it in advance. The replica stays as it is until then.
 */
import * as Bytes from "effect/Bytes"
import type { LogEntry } from "../../raft/model/LogEntry.ts"
import type { MigrationBatch } from "../../raft/model/RaftMessage.ts"
import { nameStateAt } from "../../raft/model/Snapshot.ts"
import type { PlannedMigration } from "../database/DiskState.ts"
import * as MigrationHistory from "../database/MigrationHistory.ts"
import { describeBatch } from "../definition/MigrationList.ts"
import type { Replicas } from "./Replicas.ts"

/** Returns `undefined` if applying the entry will run no SQL in the files. */
export const make = (
  replicas: Replicas,
  entry: LogEntry,
  describe: Parameters<Replicas["position"]>[0]
): PlannedMigration | undefined => {
  if (!replicas.migratesFiles(entry) || replicas.onDisk!.lifecycle() === "Removed") return undefined
  const [replica, replayCheck] = [replicas.onDisk!, replicas.replayCheck!]
  const { change, engine } = MigrationHistory.decodeEntry(entry.payload)
  // The entry will stop this node.
  if (engine.name !== replayCheck.ownEngine.name && !replayCheck.runsAnyMigration) return undefined
  let batch: MigrationBatch | undefined
  const migrations = MigrationHistory.applyChange(replica.migrations(), change, (next) => void (batch = next))
  if (batch === undefined || batch.migrations.every(({ sql }) => sql === "")) return undefined

  const clock = replicas.clockAt(entry)
  const { chunks, section } = replica.snapshot()
  const migrated = {
    ...section,
    migrations,
    migrationIndex: entry.index,
    stateName: nameStateAt(entry.index),
    ...replayCheck.withEngine(engine, entry.index)
  }
  return {
    name: describeBatch(batch),
    position: batch.position,
    scripts: batch.migrations.map(({ sql }) => sql),
    clock,
    before: replicas.position(describe),
    after: {
      meta: describe({ clock, machines: [migrated], removed: [] }),
      tables: Bytes.concat(Array.from(chunks))
    }
  }
}

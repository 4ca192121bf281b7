/**
 * Records a node on which an operator has paused lanes, and starts a node on such a recording. If an upgrade
 * lost such a pause, it would send the webhooks of a tenant who must get none.
 *
 * The recording has the data directory `data`, and `all.backup` with the same state. In-memory and SQL
 * machines store their pauses in different ways, so the node runs one of each. Both have one pending job for
 * each tenant.
 */
import * as path from "node:path"
import { RaftTransport, StateMachine } from "@effect-raft/core"
import { RaftNode } from "@effect-raft/core/RaftNode"
import { SqlMachine } from "@effect-raft/sqlite"
import { FileStorage } from "@effect-raft/storage-file"
import { Effect, Layer, Schedule, Schema } from "effect"
import * as LongTimeouts from "../../../tools/vitest/LongTimeouts.ts"
import { writeBackup } from "./BackupFile.ts"
import { startingAt } from "./RecordingClock.ts"

/** The tenants whose lanes the recording leaves paused. Each has a lane with its own name as the key. */
export const pausedTenants = ["paused in the log", "paused in the snapshot"]

/** The tenants whose jobs may run. */
export const otherTenants = ["never paused", "resumed in the log"]

const payload = { tenant: Schema.String }
const jobs = { Deliver: { payload } }

class MemoryHooks extends StateMachine.Service<MemoryHooks>()("test/MemoryHooks", {
  state: Schema.Int,
  initial: 0,
  jobs,
  commands: {
    Add: {
      payload,
      apply: (count, job, meta) => {
        meta.schedule("Deliver", job)
        return { state: count + 1 }
      }
    }
  }
}) {}

class SqlHooks extends SqlMachine.Service<SqlHooks>()("test/SqlHooks", {
  migrations: ["CREATE TABLE unused (id INTEGER PRIMARY KEY)"],
  jobs,
  commands: { Add: { payload, apply: (_, job, meta) => meta.schedule("Deliver", job) } }
}) {}

export const machines = [MemoryHooks, SqlHooks] as const

/** The only member of the cluster. Its transport is in memory, so nothing listens at this address. */
export const member = { id: "n1", address: "127.0.0.1:7001" }

/** The node, without handlers for its jobs. Small segments keep the recording small. */
export const layer = (directory: string) =>
  StateMachine.layer(machines, {
    nodeId: member.id,
    members: { [member.id]: member.address },
    config: LongTimeouts.soleConfig
  }).pipe(Layer.provide([RaftTransport.layerMemory, FileStorage.layer({ directory, segmentBytes: 4096 })]))

/** Runs the jobs of both state machines, each tenant's in a lane of their own. */
export const layerJobs = (deliver: (tenant: string) => Effect.Effect<unknown>) => {
  const handlers = { Deliver: ({ tenant }: { readonly tenant: string }) => Effect.asVoid(deliver(tenant)) }
  const lanes = { Deliver: ({ tenant }: { readonly tenant: string }) => ({ key: tenant }) }
  return Layer.merge(MemoryHooks.layerJobs(handlers, { lanes }), SqlHooks.layerJobs(handlers, { lanes }))
}

/** Selects a tenant's lane in both state machines. */
export const laneOf = (tenant: string) => ({ name: "Deliver", lane: tenant })

/** Leaves some pauses in a snapshot, and others in the log. Only a node with handlers knows the lanes. */
const pauseLanes = RaftNode.use(
  Effect.fnUntraced(function* (node) {
    yield* node.pauseSchedule(laneOf("paused in the snapshot"))
    yield* node.pauseSchedule(laneOf("resumed in the log"))
    yield* node.takeSnapshot
    yield* node.pauseSchedule(laneOf("paused in the log"))
    yield* node.resumeSchedule(laneOf("resumed in the log"))
  })
).pipe(Effect.provide(layerJobs(() => Effect.void)))

/**
 * Writes the recording to `directory`. The jobs are added once the handlers are gone, and so stay pending.
 */
export const record = (directory: string) =>
  Effect.gen(function* () {
    yield* RaftNode.use((node) => Effect.retry(node.ready, Schedule.spaced("10 millis")))
    yield* pauseLanes
    for (const tenant of [...pausedTenants, ...otherTenants]) {
      yield* MemoryHooks.use((hooks) => hooks.Add({ tenant }))
      yield* SqlHooks.use((hooks) => hooks.Add({ tenant }))
    }
    yield* writeBackup(path.join(directory, "all.backup"))
  }).pipe(Effect.provide(layer(path.join(directory, "data"))), startingAt("2026-03-01T01:30:00Z"))

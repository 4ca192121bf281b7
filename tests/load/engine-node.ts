/**
 * One node of the example `message-log` with a single partition and the default timeouts. n1 begins with
 * `seedMebibytes` of messages, and publishes 256 KiB a second. Every node prints its memory after a
 * collection, once a second.
 */
import { randomBytes } from "node:crypto"
import { existsSync } from "node:fs"
import * as OnDiskRaft from "@effect-raft/core/OnDiskRaft"
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import * as FileStorage from "@effect-raft/storage-file/FileStorage"
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Schedule from "effect/Schedule"
import * as Stream from "effect/Stream"
import { layerLevel } from "../../examples/message-log/Database.ts"
import { layer as layerLog, Log } from "../../examples/message-log/Log.ts"
import * as Partition from "../../examples/message-log/Partition.ts"

const { directory, http, members, nodeId, seedMebibytes } = JSON.parse(process.argv[2]!) as {
  directory: string
  http: string
  members: Record<string, string>
  nodeId: string
  seedMebibytes: number
}
const messagesPerMebibyte = 64
const makeBody = () => randomBytes(12 * 1024).toString("base64")
const count = seedMebibytes * messagesPerMebibyte

const copy = Stream.range(0, count - 1, 16).pipe(
  Stream.map((offset) => JSON.stringify([Partition.keyOf(offset), makeBody()])),
  Stream.concat(Stream.make(JSON.stringify(["next", String(count)]), "end")),
  Stream.map((line) => `${line}\n`),
  Stream.encodeText
)
const raftDirectory = `${directory}/raft`
const seed = Effect.provide(
  OnDiskRaft.seed({ nodeId, members }, copy),
  FileStorage.layer({ directory: raftDirectory })
)

const write = Effect.gen(function* () {
  const log = yield* Log
  yield* Effect.retry(log.consume(count), Schedule.spaced("100 millis"))
  const [producer, sent] = ["writer", { acknowledged: 0 }]
  return yield* Effect.suspend(() =>
    log.publish({ producer, sequence: ++sent.acknowledged, body: makeBody() })
  ).pipe(
    Effect.tapError(({ message }) => Console.log(`a write has failed: ${message}`)),
    Effect.ignore,
    Effect.repeat(Schedule.fixed(1000 / 16))
  )
})

const report = Effect.suspend(() => {
  gc!()
  const { arrayBuffers, heapUsed, rss } = process.memoryUsage()
  return Console.log(`memory ${heapUsed + arrayBuffers} ${rss}`)
}).pipe(Effect.repeat(Schedule.spaced("1 second")))

const config = { snapshotTrailingEntries: 100 }
const app = layerLog.pipe(
  Layer.provideMerge(
    NodeRaft.layerOnDisk({ nodeId, members, directory: raftDirectory, http, autopilot: true, config })
  ),
  Layer.provide(Partition.layer),
  Layer.provide(layerLevel(`${directory}/level`))
)
const main = Effect.andThen(
  Effect.all([report, nodeId === "n1" ? write : Effect.void], { concurrency: 2 }),
  Effect.never
)
NodeRuntime.runMain(
  Effect.andThen(
    nodeId === "n1" && !existsSync(raftDirectory) ? seed : Effect.void,
    NodeRaft.launch(app, main)
  )
)

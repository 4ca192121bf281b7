/**
 * A node for `large-engine.faults.test.ts`. It runs one partition of the example `message-log`, whose state
 * is in LevelDB, with the default timeouts. Its only argument is its options, as JSON.
 *
 * n1 _seeds_ the cluster: it creates it with a state that already has `seedMebibytes` of messages. It then
 * publishes 256 KiB a second, and prints "a write has failed" for each failure. Once a second, every node
 * collects its garbage and prints `memory HEAP_AND_BUFFERS RSS`, in bytes.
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
const messagesPerSecond = 16
/** Base64 turns these 12 KiB into a body of 16 KiB. */
const makeBody = () => randomBytes(12 * 1024).toString("base64")
const seedMessages = seedMebibytes * messagesPerMebibyte

/**
 * The initial state, in the format of a partition's export: a line of JSON for each row, and then the line
 * "end". It is generated 16 messages at a time, so it is never in memory as a whole.
 */
const seedExport = Stream.range(0, seedMessages - 1, 16).pipe(
  Stream.map((offset) => JSON.stringify([Partition.keyOf(offset), makeBody()])),
  Stream.concat(Stream.make(JSON.stringify(["next", String(seedMessages)]), "end")),
  Stream.map((line) => `${line}\n`),
  Stream.encodeText
)
const raftDirectory = `${directory}/raft`
const seed = Effect.provide(
  OnDiskRaft.seed({ nodeId, members }, seedExport),
  FileStorage.layer({ directory: raftDirectory })
)

const writeSteadily = Effect.gen(function* () {
  const log = yield* Log
  // Wait until the node serves reads, so that no write fails only because the node is still starting.
  yield* Effect.retry(log.consume(seedMessages), Schedule.spaced("100 millis"))
  let sequence = 0
  const publishNext = Effect.suspend(() => {
    sequence += 1
    return log.publish({ producer: "writer", sequence, body: makeBody() })
  })
  return yield* publishNext.pipe(
    Effect.tapError(({ message }) => Console.log(`a write has failed: ${message}`)),
    Effect.ignore,
    Effect.repeat(Schedule.fixed(1000 / messagesPerSecond))
  )
})

const reportMemory = Effect.suspend(() => {
  gc!()
  const { arrayBuffers, heapUsed, rss } = process.memoryUsage()
  return Console.log(`memory ${heapUsed + arrayBuffers} ${rss}`)
}).pipe(Effect.repeat(Schedule.spaced("1 second")))

// A node that is more than 100 entries behind the latest snapshot gets that snapshot instead of entries.
const config = { snapshotTrailingEntries: 100 }
const app = layerLog.pipe(
  Layer.provideMerge(
    NodeRaft.layerOnDisk({ nodeId, members, directory: raftDirectory, http, autopilot: true, config })
  ),
  Layer.provide(Partition.layer),
  Layer.provide(layerLevel(`${directory}/level`))
)
const main = Effect.andThen(
  Effect.all([reportMemory, nodeId === "n1" ? writeSteadily : Effect.void], { concurrency: 2 }),
  Effect.never
)
const needsSeed = nodeId === "n1" && !existsSync(raftDirectory)
NodeRuntime.runMain(Effect.andThen(needsSeed ? seed : Effect.void, NodeRaft.launch(app, main)))

/**
 * A node for `catch-up.faults.test.ts`, which starts three of them as processes.
 *
 *     node --expose-gc catch-up-node.ts NODE_ID OPTIONS_AS_JSON
 *
 * The node makes writes of its own when the test sends it an {@link Order}. It reports to the test with these
 * lines on its standard output:
 *
 * - `wrote MILLIS` or `failed MESSAGE`, for each steady write.
 * - `chunk PEER/SNAPSHOT_ID`, for each chunk of a snapshot that it sends.
 * - `memory BYTES` for its heap and buffers together, and `buffers BYTES` for the buffers alone, twice a
 *   second.
 */
import { randomBytes, randomUUID } from "node:crypto"
import { createServer } from "node:http"
import type { RaftTransport } from "@effect-raft/core/RaftTransport"
import { Kv } from "@effect-raft/kv/Kv"
import { KvMachine } from "@effect-raft/kv/KvMachine"
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import * as SqlMachine from "@effect-raft/sqlite/SqlMachine"
import * as NodeHttpServer from "@effect/platform-node/NodeHttpServer"
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import { Console, Effect, FiberHandle, FiberSet, Layer, Schedule, Schema } from "effect"
import { HttpServerRequest, HttpServerResponse } from "effect/http"
import { layerLevel } from "../../examples/message-log/Database.ts"
import { layer as layerLog, Log } from "../../examples/message-log/Log.ts"
import * as Partition from "../../examples/message-log/Partition.ts"

export interface Options {
  /** The state: the example `message-log` on LevelDB, a SQL machine, or the in-memory key-value store. */
  readonly kind: "LevelDB" | "SQL" | "store"
  /**
   * Only the tests of memory set this. It also makes n3 collect its garbage before each report, so that the
   * report is exact.
   */
  readonly config?: { readonly snapshotEveryBytes: number; readonly maxUncommittedBytes: number } | undefined
  readonly members: Record<string, string>
  /** The address of a throttling proxy in front of each member. Only connections to and from n3 use them. */
  readonly proxies: Record<string, string>
  readonly directory: string
  readonly http: string
  /** Where the node accepts an {@link Order}. */
  readonly orderPort: number
  /** Determines the size of each write. */
  readonly writesPerMebibyte: number
}

/** Tells a node what to write. The test posts it as JSON. Each order first ends the previous one. */
export interface Order {
  /** How much to write as fast as possible, before the node answers the request. */
  readonly mebibytes?: number
  /** The rate of the steady writes that follow, until the next order. Without it, there are none. */
  readonly mebibytesPerSecond?: number
}

const nodeId = process.argv[2]!
const { directory, kind, orderPort, proxies, writesPerMebibyte, ...nodeOptions } = JSON.parse(
  process.argv[3]!
) as Options

/** The state machine of the kind "SQL". */
class Messages extends SqlMachine.Service<Messages>()("test/Messages", {
  migrations: ["CREATE TABLE messages (id INTEGER PRIMARY KEY, body TEXT) STRICT"],
  commands: {
    Add: {
      payload: { body: Schema.String },
      apply: (sql, { body }) => {
        sql.run`INSERT INTO messages (body) VALUES (${body})`
      }
    }
  }
}) {}

/** Replaces the addresses of those peers that this node must reach through the slow link. */
const withProxies = (peers: ReadonlyMap<string, string>) =>
  new Map(
    Array.from(peers, ([peerId, address]) => {
      const usesSlowLink = nodeId === "n3" || peerId === "n3"
      return [peerId, usesSlowLink ? proxies[peerId]! : address]
    })
  )

/** Makes the node's transport use the proxies, and report each chunk of a snapshot. */
const mapTransport = (transport: RaftTransport["Service"]): RaftTransport["Service"] => ({
  open: (options) =>
    Effect.map(transport.open({ ...options, peers: withProxies(options.peers) }), (endpoint) => ({
      ...endpoint,
      setPeers: (peers) => endpoint.setPeers(withProxies(peers)),
      send: (to, message) => {
        if (message._tag === "InstallSnapshot") process.stdout.write(`chunk ${to}/${message.snapshot.id}\n`)
        return endpoint.send(to, message)
      }
    }))
})

/** Just below the 300 MB that the test allows a node. */
const nearLimitBytes = 290e6

const usedBytes = () => {
  const { arrayBuffers, heapUsed } = process.memoryUsage()
  return arrayBuffers + heapUsed
}

/**
 * A forced garbage collection would show in the latencies. So in the tests that measure those, a report
 * includes the garbage, unless that could fail the test.
 */
const needsCollection = () => {
  const isMemoryTest = nodeOptions.config !== undefined
  return isMemoryTest ? nodeId === "n3" : usedBytes() > nearLimitBytes
}

const reportMemory = Effect.suspend(() => {
  if (needsCollection()) {
    // It takes two, because the dead buffers that one collection finds are counted until the next one.
    gc!()
    gc!()
  }
  return Console.log(`memory ${usedBytes()}\nbuffers ${process.memoryUsage().arrayBuffers}`)
}).pipe(Effect.repeat(Schedule.spaced("500 millis")))

/** Carries out the test's orders, and reports the memory, until the process ends. `add` makes one write. */
const serve = Effect.fnUntraced(function* (add: (body: string) => Effect.Effect<unknown, Error>) {
  const steadyWriter = yield* FiberHandle.make()
  const pendingWrites = yield* FiberSet.make()
  // Base64 turns three bytes into four.
  const randomBytesPerWrite = (0.75 * 2 ** 20) / writesPerMebibyte
  const write = Effect.suspend(() => add(randomBytes(randomBytesPerWrite).toString("base64")))

  /**
   * Begins a write in each interval, without waiting for the previous one. A latency counts from when the
   * write was due, so that it includes the time for which a blocked event loop has kept the write from
   * beginning.
   */
  const writeSteadily = Effect.fnUntraced(function* (intervalMillis: number) {
    for (let dueMillis = performance.now(); ; dueMillis += intervalMillis) {
      yield* Effect.sleep(dueMillis - performance.now())
      const reported = Effect.matchEffect(write, {
        onSuccess: () => Console.log(`wrote ${Math.round(performance.now() - dueMillis)}`),
        onFailure: ({ message }) => Console.log(`failed ${message}`)
      })
      yield* FiberSet.run(pendingWrites, reported)
    }
  })

  const server = yield* NodeHttpServer.make(createServer, { host: "127.0.0.1", port: orderPort })
  yield* server.serve(
    Effect.gen(function* () {
      const request = yield* HttpServerRequest.HttpServerRequest
      const { mebibytes = 0, mebibytesPerSecond } = (yield* request.json) as Order
      yield* Effect.andThen(FiberHandle.clear(steadyWriter), FiberSet.awaitEmpty(pendingWrites))
      yield* Effect.replicateEffect(write, mebibytes * writesPerMebibyte, { concurrency: 16, discard: true })
      if (mebibytesPerSecond !== undefined)
        yield* FiberHandle.run(steadyWriter, writeSteadily(1000 / mebibytesPerSecond / writesPerMebibyte))
      return HttpServerResponse.empty()
    }).pipe(Effect.tapError(Effect.logError))
  )
  return yield* Effect.andThen(reportMemory, Effect.never)
}, Effect.scoped)

const options = { ...nodeOptions, nodeId, directory: `${directory}/raft`, autopilot: true, mapTransport }
switch (kind) {
  case "SQL": {
    const main = Messages.use(({ Add }) => serve((body) => Add({ body })))
    NodeRuntime.runMain(NodeRaft.launch(NodeRaft.layer(Messages, options), main))
    break
  }
  case "store": {
    const main = Kv.use((kv) => serve((body) => kv.put(randomUUID(), Buffer.from(body))))
    NodeRuntime.runMain(
      NodeRaft.launch(Layer.provideMerge(Kv.layer, NodeRaft.layer(KvMachine, options)), main)
    )
    break
  }
  case "LevelDB": {
    const app = layerLog.pipe(
      Layer.provideMerge(NodeRaft.layerOnDisk(options)),
      Layer.provide(Partition.layer),
      Layer.provide(layerLevel(`${directory}/level`))
    )
    // A producer may send only one message at a time, so each of the concurrent writes has its own.
    const main = Log.use(({ publish }) =>
      serve((body) => publish({ producer: randomUUID(), sequence: 1, body }))
    )
    NodeRuntime.runMain(NodeRaft.launch(app, main))
    break
  }
}

/**
 * A node of `catch-up.faults.test.ts`. It writes when the test tells it to, and prints each write's latency,
 * each chunk of a snapshot that it sends, and its memory.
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
  readonly kind: "LevelDB" | "SQL" | "store"
  /** With this, n3 also collects its garbage for each report of its buffers. */
  readonly config?: { readonly snapshotEveryBytes: number } | undefined
  readonly members: Record<string, string>
  /** A proxy for each member. All connections to and from n3 use them. */
  readonly proxies: Record<string, string>
  readonly directory: string
  readonly http: string
  /** Where the node accepts an {@link Order}. */
  readonly orderPort: number
  readonly writesPerMebibyte: number
}

/** Ends the previous order. The node answers after it has written `mebibytes`, and then keeps up the rate. */
export interface Order {
  readonly mebibytes?: number
  readonly mebibytesPerSecond?: number
}

const nodeId = process.argv[2]!
const { directory, kind, orderPort, proxies, writesPerMebibyte, ...given } = JSON.parse(
  process.argv[3]!
) as Options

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

const withProxies = (peers: ReadonlyMap<string, string>) =>
  new Map(Array.from(peers, ([id, address]) => [id, [id, nodeId].includes("n3") ? proxies[id]! : address]))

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

/**
 * A forced collection would show in the latencies, so garbage is counted too, except near the test's limit.
 */
const reportMemory = Effect.suspend(() => {
  const usedBytes = ({ arrayBuffers, heapUsed } = process.memoryUsage()) => arrayBuffers + heapUsed
  if (given.config === undefined ? usedBytes() > 290e6 : nodeId === "n3") {
    // The buffers that one collection finds are counted until the next one.
    gc!()
    gc!()
  }
  return Console.log(`memory ${usedBytes()}\nbuffers ${process.memoryUsage().arrayBuffers}`)
}).pipe(Effect.repeat(Schedule.spaced("500 millis")))

const serve = Effect.fnUntraced(function* (add: (body: string) => Effect.Effect<unknown, Error>) {
  const [writer, calls] = [yield* FiberHandle.make(), yield* FiberSet.make()]
  const write = Effect.suspend(() =>
    add(randomBytes((0.75 * 2 ** 20) / writesPerMebibyte).toString("base64"))
  )

  /** A latency counts from when the write was due, so that a blocked event loop can't hide. */
  const writeSteadily = Effect.fnUntraced(function* (intervalMillis: number) {
    for (let dueMillis = performance.now(); ; dueMillis += intervalMillis) {
      yield* Effect.sleep(dueMillis - performance.now())
      const reported = Effect.matchEffect(write, {
        onSuccess: () => Console.log(`wrote ${Math.round(performance.now() - dueMillis)}`),
        onFailure: ({ message }) => Console.log(`failed ${message}`)
      })
      yield* FiberSet.run(calls, reported)
    }
  })

  const server = yield* NodeHttpServer.make(createServer, { host: "127.0.0.1", port: orderPort })
  yield* server.serve(
    Effect.gen(function* () {
      const request = yield* HttpServerRequest.HttpServerRequest
      const { mebibytes = 0, mebibytesPerSecond } = (yield* request.json) as Order
      yield* Effect.andThen(FiberHandle.clear(writer), FiberSet.awaitEmpty(calls))
      yield* Effect.replicateEffect(write, mebibytes * writesPerMebibyte, { concurrency: 16, discard: true })
      if (mebibytesPerSecond !== undefined)
        yield* FiberHandle.run(writer, writeSteadily(1000 / mebibytesPerSecond / writesPerMebibyte))
      return HttpServerResponse.empty()
    }).pipe(Effect.tapError(Effect.logError))
  )
  return yield* Effect.andThen(reportMemory, Effect.never)
}, Effect.scoped)

const options = { ...given, nodeId, directory: `${directory}/raft`, autopilot: true, mapTransport }
if (kind === "SQL") {
  const main = Messages.use(({ Add }) => serve((body) => Add({ body })))
  NodeRuntime.runMain(NodeRaft.launch(NodeRaft.layer(Messages, options), main))
} else if (kind === "store") {
  const main = Kv.use((kv) => serve((body) => kv.put(randomUUID(), Buffer.from(body))))
  NodeRuntime.runMain(NodeRaft.launch(Layer.provideMerge(Kv.layer, NodeRaft.layer(KvMachine, options)), main))
} else {
  const app = layerLog.pipe(
    Layer.provideMerge(NodeRaft.layerOnDisk(options)),
    Layer.provide(Partition.layer),
    Layer.provide(layerLevel(`${directory}/level`))
  )
  const main = Log.use(({ publish }) =>
    serve((body) => publish({ producer: randomUUID(), sequence: 1, body }))
  )
  NodeRuntime.runMain(NodeRaft.launch(app, main))
}

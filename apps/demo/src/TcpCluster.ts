/** Runs each node in its own process (`NodeProcess.ts`). A crash is `kill -9`. */
import { join } from "node:path"
import { Kv } from "@effect-raft/kv/Kv"
import { KvMachine } from "@effect-raft/kv/KvMachine"
import { TcpClientTransport, TcpTransport } from "@effect-raft/transport-tcp"
import { Array, Console, Effect, Fiber, FileSystem, Layer, Ref, Schema, Stream } from "effect"
import { ChildProcess, ChildProcessSpawner } from "effect/process"
import { Cluster, ClusterError, failedTo } from "./Cluster.ts"
import * as Node from "./Node.ts"

/** A node's process prints this line at startup, and whenever its status changes. */
const StatusLine = Schema.fromJsonString(
  Schema.Struct({ clientAddress: Schema.String, role: Schema.String, term: Schema.Int })
)

/**
 * The same `Kv` service as inside a node, as a remote client. It follows a redirect to the leader only to
 * write.
 */
const remoteKv = (address: string) =>
  Kv.layer.pipe(
    Layer.provide(KvMachine.layerClient({ endpoints: [address], queryAt: "any", ...clientTimeouts })),
    Layer.provide(TcpClientTransport.layer({ idleTimeout: "30 seconds" })),
    Layer.orDie
  )
const clientTimeouts = { timeout: "1 minute", connectTimeout: "30 seconds" } as const

/**
 * Finds three free ports. They are below the ephemeral range, so no outgoing connection takes the port of a
 * killed node. They depend on the process id, so two demos that start together choose different ones.
 */
const findAddresses = Effect.firstSuccessOf(
  Array.makeBy(20, (attempt) => {
    const firstPort = 20_000 + ((process.pid + attempt * 199) % 4_000) * 3
    const addresses = Node.ids.map((_, index) => `127.0.0.1:${firstPort + index}`)
    return Effect.forEach(addresses, (listen) => Effect.as(TcpTransport.make({ listen }), listen))
  })
).pipe(Effect.scoped)

const make = Effect.gen(function* () {
  const spawner = yield* ChildProcessSpawner.ChildProcessSpawner
  const fs = yield* FileSystem.FileSystem
  const root = yield* fs.makeTempDirectoryScoped({ prefix: "effect-raft-demo-" })
  const addresses = yield* findAddresses

  const start = Effect.fnUntraced(function* (id: Node.Id) {
    const program = join(import.meta.dirname, "NodeProcess.ts")
    const args = ["--disable-warning=ExperimentalWarning", program, id, join(root, id), ...addresses]
    const child = yield* spawner.spawn(
      ChildProcess.make(process.execPath, args, { stderr: "inherit", killSignal: "SIGKILL" })
    )
    const lines = child.stdout.pipe(Stream.decodeText, Stream.splitLines)
    const next = yield* Stream.toPull(
      Stream.mapEffect(lines, (line) => Schema.decodeEffect(StatusLine)(line))
    )
    const nextStatus = Effect.map(next, Array.lastNonEmpty)
    const first = yield* nextStatus.pipe(
      Effect.catchTag("Done", () => new ClusterError({ message: "its process has exited" })),
      Effect.timeout("2 minutes")
    )
    const status = yield* Ref.make(first)
    const watcher = yield* Effect.flatMap(nextStatus, (line) => Ref.set(status, line)).pipe(
      Effect.forever,
      Effect.catchTag("Done", () => Console.error(`demo: ${id} exited unexpectedly`)),
      Effect.forkScoped
    )
    const kill = Effect.andThen(Fiber.interrupt(watcher), child.kill({ killSignal: "SIGKILL" }))
    return {
      id,
      place: `process ${child.pid}, with files in ${join(root, id)}`,
      kv: remoteKv(first.clientAddress),
      status: Ref.get(status),
      kill: Effect.mapError(kill, failedTo(`kill ${id}`))
    }
  })
  return Cluster.of({ start: (id) => Effect.mapError(start(id), failedTo(`start ${id}`)) })
})

export const layer = Layer.effect(Cluster, Effect.mapError(make, failedTo("prepare a directory and ports")))

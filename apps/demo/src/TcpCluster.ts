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

/** Generous, so that a busy laptop does not make a call fail. */
const clientTimeouts = { timeout: "1 minute", connectTimeout: "30 seconds" } as const

/**
 * The same `Kv` service as inside a node, as a remote client. Writes are redirected to the leader. With
 * `queryAt: "any"`, reads are answered by the node at `address`, so the story can check each node's data.
 */
const remoteKv = (address: string) =>
  Kv.layer.pipe(
    Layer.provide(KvMachine.layerClient({ endpoints: [address], queryAt: "any", ...clientTimeouts })),
    Layer.provide(TcpClientTransport.layer({ idleTimeout: "30 seconds" })),
    Layer.orDie
  )

/**
 * Finds three free ports by listening on them briefly. They are between 20,000 and 32,000, which is below the
 * ephemeral range, so no outgoing connection takes the port of a killed node.
 */
const findAddresses = Effect.firstSuccessOf(
  Array.makeBy(20, (attempt) => {
    // The range has 4,000 blocks of three ports. Starting from the process id keeps two demos apart, and each
    // further attempt jumps ahead by an arbitrary step.
    const block = (process.pid + attempt * 199) % 4_000
    const firstPort = 20_000 + block * 3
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
    const args = [program, id, join(root, id), ...addresses]
    const child = yield* spawner.spawn(
      ChildProcess.make(process.execPath, args, { stderr: "inherit", killSignal: "SIGKILL" })
    )

    // The first status line says that the node has started, and where clients can reach it.
    const lines = child.stdout.pipe(Stream.decodeText, Stream.splitLines)
    const pullStatuses = yield* Stream.toPull(
      Stream.mapEffect(lines, (line) => Schema.decodeEffect(StatusLine)(line))
    )
    const nextStatus = Effect.map(pullStatuses, Array.lastNonEmpty)
    const firstStatus = yield* nextStatus.pipe(
      Effect.catchTag("Done", () => new ClusterError({ message: "its process has exited" })),
      Effect.timeout("2 minutes")
    )

    // Keep `status` up to date. The pull fails with `Done` when the output ends, because the process has
    // exited.
    const status = yield* Ref.make(firstStatus)
    const watcher = yield* Effect.flatMap(nextStatus, (line) => Ref.set(status, line)).pipe(
      Effect.forever,
      Effect.catchTag("Done", () => Console.error(`demo: ${id} exited unexpectedly`)),
      Effect.forkScoped
    )

    // Stop the watcher first, or it would report this exit as unexpected.
    const kill = Effect.andThen(Fiber.interrupt(watcher), child.kill({ killSignal: "SIGKILL" }))
    return {
      id,
      location: `process ${child.pid}, with files in ${join(root, id)}`,
      kv: remoteKv(firstStatus.clientAddress),
      status: Ref.get(status),
      kill: Effect.mapError(kill, failedTo(`kill ${id}`))
    }
  })
  return Cluster.of({ start: (id) => Effect.mapError(start(id), failedTo(`start ${id}`)) })
})

export const layer = Layer.effect(Cluster, Effect.mapError(make, failedTo("prepare a directory and ports")))

/**
 * Servers whose disks can be rolled back, for the tests of `DirectoryCheck`. Each runs a real node with a
 * real archive and the real file storage. The files, the network and the object store are in memory, and the
 * time is virtual.
 *
 * The nodes are composed by hand, because a test cluster fails its test as soon as a node forgets a vote.
 */
import { StateMachine } from "@effect-raft/core"
import { NodeId } from "@effect-raft/core/Identity"
import type { RaftConfig } from "@effect-raft/core/RaftConfig"
import { RaftNode } from "@effect-raft/core/RaftNode"
import { IsRepeatable } from "@effect-raft/core/unstable"
import * as Recover from "@effect-raft/storage-file/internal/admin/Recover"
import * as FileStore from "@effect-raft/storage-file/internal/FileStore"
import * as MemoryLogFileSystem from "@effect-raft/storage-file/internal/testing/MemoryLogFileSystem"
import * as MemoryNetwork from "@effect-raft/testing/internal/network/MemoryNetwork"
import { withSynchronousHashing } from "@effect-raft/testing/internal/simulation/Promises"
import * as VirtualRuntime from "@effect-raft/testing/internal/time/VirtualRuntime"
import { Context, Effect, Exit, Layer, Metric, Scope } from "effect"
import { Journal } from "../../../../tests/support/fixtures/Journal.ts"
import { makeOn, type Options } from "../../src/internal/archiver/Layer.ts"
import * as Keys from "../../src/internal/Keys.ts"
import * as ObjectStore from "../../src/ObjectStore.ts"
import { logTo } from "./Archiving.ts"

/** Runs a test on virtual time, which passes whenever all fibers wait. Throws if the test fails. */
export const simulate = <A, E>(seed: string, test: Effect.Effect<A, E, Scope.Scope>): A => {
  const program = test.pipe(
    Effect.scoped,
    Effect.provideService(IsRepeatable, true),
    Effect.provideService(Metric.MetricRegistry, new Map())
  )
  return Effect.runSync(withSynchronousHashing(() => VirtualRuntime.run(program, { seed }).exit))
}

/** Small segments keep the images of a disk small. */
const storage = { directory: "/data", segmentBytes: 16 * 1024 }

/** A node whose Scope closes with a defect skips the steps of an orderly stop. */
const powerLost = Exit.die(new Error("the power was lost"))

export interface ClusterOptions {
  readonly size: number
  readonly seed?: string
  readonly config?: RaftConfig
  readonly settings?: Omit<Options, "url">
}

export type Cluster = Effect.Success<ReturnType<typeof make>>
export type Server = Cluster["servers"][number]

/** Makes the servers n1, n2, …, with empty disks and an empty archive. None is started. */
export const make = Effect.fnUntraced(function* ({
  config,
  seed = "servers",
  settings,
  size
}: ClusterOptions) {
  const scope = yield* Effect.scope
  const network = yield* MemoryNetwork.make({ seed })
  const store = yield* ObjectStore.makeMemory
  const ids = Array.from({ length: size }, (_, at) => NodeId.make(`n${at + 1}`))
  const members = Object.fromEntries(ids.map((id) => [id, `memory:${id}`]))

  const makeServer = (nodeId: NodeId) => {
    let files = MemoryLogFileSystem.make()
    let run:
      | { readonly scope: Scope.Closeable; readonly context: Context.Context<Journal | RaftNode> }
      | undefined
    /** What the node has logged since its last start. */
    const log: Array<string> = []
    const use = <I, S>(key: Context.Key<I, S>) => Effect.sync(() => Context.getUnsafe(run!.context, key))

    const start = Effect.fnUntraced(function* (archive: ObjectStore.Service = store) {
      log.length = 0
      const node = StateMachine.layer(Journal, { nodeId, members, config }).pipe(
        Layer.provide([network.layer, Layer.provide(FileStore.layer(storage), files.layer)])
      )
      const layer = makeOn(archive, settings ?? {}).layer(node)
      const nodeScope = yield* Scope.fork(scope)
      const context = yield* Layer.buildWithScope(layer, nodeScope).pipe(
        logTo(log),
        Effect.onError(() => Scope.close(nodeScope, Exit.void))
      )
      run = { scope: nodeScope, context }
    })
    const close = (exit: Exit.Exit<void>) =>
      Effect.suspend(() => {
        const closing = run
        run = undefined
        return closing === undefined ? Effect.void : logTo(log)(Scope.close(closing.scope, exit))
      })

    return {
      nodeId,
      log,
      start,
      isUp: () => run !== undefined,
      stop: close(Exit.void),
      kill: Effect.suspend(() => {
        network.silence(nodeId)
        files.kill()
        return close(powerLost)
      }),
      /** Takes an image of the disk, and returns the function that puts it back while the node is down. */
      takeImage: () => {
        const image = files.copy()
        image.kill()
        return () => {
          files = image.copy()
        }
      },
      /** Runs a forced recovery on the directory of the stopped node. */
      recover: Effect.suspend(() => Effect.provide(Recover.recover(storage), files.layer)),
      status: Effect.flatMap(use(RaftNode), (node) => node.status),
      append: (text: string) => Effect.flatMap(use(Journal), (journal) => journal.Append({ text })),
      /** A linearizable read of all texts. */
      texts: Effect.flatMap(use(Journal.Node), (node) => node.read((texts) => texts))
    }
  }
  const servers = ids.map(makeServer)

  return {
    servers,
    network,
    store,
    /** The name of the history of this running server's cluster. */
    historyOf: (server: (typeof servers)[number]) =>
      Effect.map(server.status, (status) => Keys.toHistory({ ...status, clusterId: status.clusterId! }))
  }
})

/**
 * A test cluster whose nodes run the `Raft` service, with a service of the test on top. `OnDiskCluster`
 * shares all but the node.
 */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import type { NodeId } from "@effect-raft/core/Identity"
import { Raft } from "@effect-raft/core/Raft"
import { OptionSchema, RaftService } from "@effect-raft/core/unstable"
import * as Schema from "effect/Schema"
import * as MemoryDisk from "../disk/MemoryDisk.ts"
import * as ServiceDisk from "../disk/ServiceDisk.ts"
import * as SnapshotComparison from "../invariants/SnapshotComparison.ts"
import { Network } from "../network/Rpc.ts"
import type { AnyNodes } from "./Nodes.ts"
import * as TestNodes from "./TestNodes.ts"

export type ServiceCluster = AnyNodes<Raft["Service"]>

/**
 * What the test kit needs to know about a service on `Raft`, whose bytes are opaque to it. `A` is what the
 * service's layer provides.
 *
 * @since 0.1.0
 * @category models
 */
export interface ServiceChecks<A = never> {
  /**
   * An effect that fails when the service has failed on a node, such as `KvServer.use((server) =>
   * server.failure)`. The test then fails with its cause. A service needs this if it catches failures in its
   * apply loop, which hides them from the kit.
   */
  readonly failure?: Effect.Effect<unknown, unknown, A> | undefined
  /**
   * Formats a command for the trace. Default: the command itself if it is text, such as JSON, and otherwise
   * its size.
   */
  readonly describeCommand?: ((command: Uint8Array) => string) | undefined
  /**
   * Whether the snapshots that nodes take for the same index must be equal. `true` compares their bytes. If
   * equal states can have different bytes, pass a function that decodes a snapshot; the failure then also
   * names the field that differs. Default: false.
   */
  readonly compareSnapshots?: boolean | ((snapshot: Uint8Array) => unknown) | undefined
}

export const checksSchema = OptionSchema.struct<ServiceChecks>()({
  failure: Schema.optional(OptionSchema.opaque("an Effect", Effect.isEffect)),
  describeCommand: Schema.optional(OptionSchema.Callback),
  compareSnapshots: Schema.optional(Schema.Union([Schema.Boolean, OptionSchema.Callback]))
})

export interface Options extends TestNodes.Options, ServiceChecks {
  /**
   * Called for each two snapshots that were compared. Without it, a test fails at its end if there were none.
   */
  readonly onSnapshotsCompared?: () => void
  /** How long the calls of each `Disk` take. Default: no time. */
  readonly diskDelay?: ServiceDisk.Delay | undefined
}

interface Tools extends TestNodes.Tools {
  /** The `Disk` of the node's latest run. */
  readonly sessionOf: (nodeId: NodeId) => ServiceDisk.Session
}

/** Starts a cluster of any kind whose service, `options.app`, also gets a `Network` and a `Disk`. */
export const start = <Handle>(
  { app, diskDelay = () => Effect.void, failure, ...options }: Options,
  makeKind: TestNodes.MakeKind<Handle, Tools>
) =>
  Effect.suspend(() => {
    const { disk, volumeOf } = ServiceDisk.beside(options.disk ?? MemoryDisk.make())
    const sessions = new Map<NodeId, ServiceDisk.Session>()
    const sessionOf = (nodeId: NodeId) => sessions.get(nodeId)!
    const settings = {
      ...options,
      disk,
      app: app && failure ? withWatcher(app, failure) : app,
      describeCommand: options.describeCommand ?? describeAsText
    }
    return TestNodes.make<Handle>(settings, (violate, tools) => {
      const kind = makeKind(violate, { ...tools, sessionOf })
      return {
        ...kind,
        start: (nodeOptions, nodeId) => {
          sessions.set(nodeId, volumeOf(tools.ownerOf(nodeId)).open(diskDelay))
          return kind.start(nodeOptions, nodeId)
        },
        servicesOf: (node, run) =>
          Effect.map(kind.servicesOf(node, run), (services) =>
            Context.add(
              Context.add(services, Network, run.network),
              ServiceDisk.Disk,
              sessionOf(run.nodeId).disk
            )
          )
      }
    })
  })

/** Starts a cluster on `Raft` that runs until the scope closes. */
export const make = ({ compareSnapshots = false, onSnapshotsCompared, ...options }: Options) =>
  start<Raft["Service"]>(options, (violate) => {
    const decode = typeof compareSnapshots === "function" ? compareSnapshots : undefined
    const comparison =
      compareSnapshots === false ? undefined : SnapshotComparison.make(decode, violate, onSnapshotsCompared)
    return {
      start: (nodeOptions) =>
        Effect.map(RaftService.make(nodeOptions), (raft) => comparison?.watch(raft) ?? raft),
      servicesOf: (raft, { watcher }) => {
        // With `failure`, the service itself tells why its reader has ended.
        const watched = options.failure ? raft : { ...raft, applyCh: watcher.watchReaders(raft.applyCh) }
        return Effect.succeed(Context.make(Raft, watched))
      },
      checkAtEnd:
        onSnapshotsCompared === undefined && comparison
          ? () => comparison.checkAtEnd(options.groupId)
          : undefined
    }
  })

/** Turns the service's failure into a fiber that dies, which `AppFailures` sees. */
const withWatcher = (
  service: Layer.Layer<never, unknown, unknown>,
  failure: Effect.Effect<unknown, unknown>
) => Layer.provideMerge(Layer.effectDiscard(Effect.forkScoped(Effect.orDie(failure))), service)

const maxShownLength = 200

export const describeAsText = (command: Uint8Array): string => {
  const text = new TextDecoder().decode(command)
  if (text === "" || /[\p{Cc}\uFFFD]/u.test(text)) return `${command.byteLength}B`
  return text.length > maxShownLength ? `${text.slice(0, maxShownLength)}…` : text
}

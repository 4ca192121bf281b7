/**
 * A test cluster whose nodes run the `Raft` service. On top of each node runs the _service_ under test,
 * `options.app`, which reads the committed commands from `Raft.applyCh`. The service also gets a simulated
 * `Network` for calls to other nodes, and a simulated `Disk` for its own data.
 *
 * `make` starts such a cluster. `start` is the part that does not depend on `Raft`, and `OnDiskCluster` uses
 * it too. A _run_ of a node lasts from a start to the next stop or kill.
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
   * Called whenever the snapshots of two nodes are compared. A test with `compareSnapshots` normally fails at
   * its end if there was nothing to compare. This callback turns that check off, and leaves it to the
   * caller.
   */
  readonly onSnapshotsCompared?: () => void
  /** How long the calls of each `Disk` take. Default: no time. */
  readonly diskDelay?: ServiceDisk.Delay | undefined
}

interface Tools extends TestNodes.Tools {
  /** The session through which the node's latest run uses its `Disk`. */
  readonly sessionOf: (nodeId: NodeId) => ServiceDisk.Session
}

/**
 * Starts a cluster with the kind of nodes that `makeKind` describes, and adds a `Network` and a `Disk` to the
 * services with which `options.app` is built.
 */
export const start = <Handle>(
  { app, diskDelay = () => Effect.void, failure, ...options }: Options,
  makeKind: TestNodes.MakeKind<Handle, Tools>
) =>
  Effect.suspend(() => {
    // A volume holds the data of a node's `Disk`. It crashes, and is wiped, together with the disk of the
    // log.
    const { disk, volumeOf } = ServiceDisk.beside(options.disk ?? MemoryDisk.make())
    const sessions = new Map<NodeId, ServiceDisk.Session>()
    const sessionOf = (nodeId: NodeId) => sessions.get(nodeId)!
    const clusterOptions = {
      ...options,
      disk,
      app: app && failure ? dieOnFailure(app, failure) : app,
      describeCommand: options.describeCommand ?? describeAsText
    }
    return TestNodes.make<Handle>(clusterOptions, (violate, tools) => {
      const kind = makeKind(violate, { ...tools, sessionOf })
      return {
        ...kind,
        start: (nodeOptions, nodeId) => {
          // The session comes first, because `kind.start` may ask for it.
          const volume = volumeOf(tools.ownerOf(nodeId))
          sessions.set(nodeId, volume.open(diskDelay))
          return kind.start(nodeOptions, nodeId)
        },
        servicesOf: (node, run) =>
          Effect.map(kind.servicesOf(node, run), (services) =>
            services.pipe(
              Context.add(Network, run.network),
              Context.add(ServiceDisk.Disk, sessionOf(run.nodeId).disk)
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
        // A service is dead once all fibers that read `applyCh` have ended, so the watcher keeps track of
        // them. That is unnecessary with the option `failure`, through which the service reports its own end.
        const watched = options.failure ? raft : { ...raft, applyCh: watcher.watchReaders(raft.applyCh) }
        return Effect.succeed(Context.make(Raft, watched))
      },
      checkAtEnd:
        onSnapshotsCompared === undefined && comparison
          ? () => comparison.checkAtEnd(options.groupId)
          : undefined
    }
  })

/**
 * Adds a fiber to the service that runs `failure`, and dies if that fails. `AppFailures` notices the dead
 * fiber, and fails the test.
 */
const dieOnFailure = (
  service: Layer.Layer<never, unknown, unknown>,
  failure: Effect.Effect<unknown, unknown>
) => Layer.provideMerge(Layer.effectDiscard(Effect.forkScoped(Effect.orDie(failure))), service)

/** The most characters of a command that the trace shows. */
const maxShownLength = 200

/** Matches a control character, or the replacement character with which `TextDecoder` marks invalid UTF-8. */
const unprintable = /[\p{Cc}\uFFFD]/u

/** The default of `describeCommand`: the command itself if it is printable text, and otherwise its size. */
export const describeAsText = (command: Uint8Array): string => {
  const text = new TextDecoder().decode(command)
  if (text === "" || unprintable.test(text)) return `${command.byteLength}B`
  return text.length > maxShownLength ? `${text.slice(0, maxShownLength)}…` : text
}

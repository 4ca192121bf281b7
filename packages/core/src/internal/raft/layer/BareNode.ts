/**
 * Starts a _bare_ node: one that replicates opaque bytes, and has none of this library's state machines. The
 * public services `Raft` and `OnDiskRaft` are both bare nodes. They differ in their `Application`, the code
 * that receives the committed entries, and in their methods. `RaftService` and `OnDiskService` each describe
 * that difference with a `NodeKind`.
 *
 * If the options are invalid, or the node's store was written by another kind of node, the start fails with
 * `InvalidOptions`.
 */
import * as Effect from "effect/Effect"
import * as Scope from "effect/Scope"
import * as SubscriptionRef from "effect/SubscriptionRef"
import { InvalidOptions } from "../../../RaftConfig.ts"
import type { Application } from "../Application.ts"
import type * as Reads from "../calls/Reads.ts"
import { CommandTooLarge } from "../errors/CallErrors.ts"
import { ResolvedConfig } from "../model/ResolvedConfig.ts"
import * as Recovery from "../node/Recovery.ts"
import * as Supervisor from "../node/Supervisor.ts"
import { findWriter, type RecoveredState, type StorageError, type StoreOwner } from "../ports/RaftStorage.ts"
import * as Raft from "../Raft.ts"
import * as Administration from "./Administration.ts"
import * as NodeMetrics from "./NodeMetrics.ts"
import * as NodeOptions from "./NodeOptions.ts"
import * as GracefulStop from "./GracefulStop.ts"

/** What distinguishes one kind of bare node. `Reply` is what its application returns for a command. */
export interface NodeKind<StartIndex extends number | undefined, Reply, Methods> {
  /**
   * Whether a linearizable read waits only until its read index is confirmed, or until this node has applied
   * that index.
   */
  readonly readsWaitUntil: Reads.ReadsWait
  /**
   * Runs before the node starts, and fails if the store does not match the application. Returns the index up
   * to which the application has already applied the log, or `undefined` if it knows of none.
   */
  readonly checkStore: (recovered: RecoveredState) => Effect.Effect<StartIndex, InvalidOptions | StorageError>
  /**
   * Creates the application, and the public methods that the node has in addition to `Administration`. It
   * runs before the node applies any entry. `startIndex` is the result of `checkStore`.
   */
  readonly make: (
    raft: Raft.Raft,
    startIndex: StartIndex
  ) => Effect.Effect<
    { readonly application: Application<Reply>; readonly methods: Methods },
    never,
    Scope.Scope
  >
}

export const checkOptions = (given: NodeOptions.NumericOptions) =>
  NodeOptions.check(given, (config) => ResolvedConfig.makeEffect(config))

/**
 * Starts a node, which runs until the Scope closes or the node fails.
 *
 * The store and the application live in the supervisor's Scope, which also closes when the node fails. The
 * metrics live in the caller's Scope, so that they still show a node that has failed.
 */
export const start = Effect.fnUntraced(function* <StartIndex extends number | undefined, Reply, Methods>(
  given: NodeOptions.NumericOptions,
  kind: NodeKind<StartIndex, Reply, Methods>
) {
  const options = yield* checkOptions(given)
  const startNode = Effect.gen(function* () {
    const supervisor = yield* Supervisor.make(options.nodeId)
    const store = yield* Scope.provide(openStore(options), supervisor.scope)
    const startIndex = yield* kind.checkStore(store.recovered)

    const prepared: Recovery.Prepared = {
      snapshot: store.recovered.snapshot,
      // What the application has applied is committed, even if the log has not recorded that yet.
      committed: startIndex ?? 0,
      // The empty list is how `findWriter` recognizes the store of a bare node.
      identity: { machines: [] },
      needsCheck: false
    }
    const raft = yield* Raft.make(
      { ...options, store, prepared, machines: [], readsWaitUntil: kind.readsWaitUntil },
      supervisor
    )
    const { application, methods } = yield* Scope.provide(kind.make(raft, startIndex), supervisor.scope)
    yield* Raft.start(raft, application)

    const sources: NodeMetrics.Sources = {
      // This index is published after each batch. The applier's own index advances within a batch, so it
      // would include entries that the reader of `applyCh` has not taken yet.
      appliedIndex: () => SubscriptionRef.getUnsafe(raft.node.applied),
      snapshotBytes: raft.snapshotPolicy.snapshotBytes,
      queued: () => raft.calls.admission.queue.size
    }
    yield* NodeMetrics.register(raft, sources)
    // Finalizers run in reverse order, so this one runs while the node is still working.
    yield* Effect.addFinalizer((exit) => GracefulStop.transferLeadership(raft, exit))
    const context = yield* Effect.context()
    return { ...Administration.make(raft, sources, options.attributes, context), ...methods }
  })
  return yield* NodeMetrics.withAttributes(options, startNode)
})

export const refuseDirectory = (detail: string) => new InvalidOptions({ option: "directory", detail })

/** Whether `OnDiskRaft.seed` started writing the store but did not finish. */
export const isSeeding = ({ identity }: RecoveredState): boolean => identity?.isSeeding === true

/** Opens the store, and refuses it if no kind of bare node could start on it. */
const openStore = Effect.fnUntraced(function* ({ clusterName, groupId, nodeId }: StoreOwner) {
  const store = yield* Recovery.openStore({ clusterName, groupId, nodeId })
  if (findWriter(store.recovered) === "Machines") {
    const names = store.recovered.identity?.machines?.map(({ name }) => name).join(", ") ?? "from a backup"
    return yield* refuseDirectory(
      `it contains data from state machines (${names}), which a service on Raft.layer cannot read. ` +
        "The data is intact. Use a different directory, or start a node with those machines on it"
    )
  }
  if (isSeeding(store.recovered))
    return yield* refuseDirectory(
      "OnDiskRaft.seed was interrupted, so the directory contains only part of the copy. Seed it again"
    )
  return store
})

/** Returns the reason for refusing a command that exceeds `maxCommandBytes`, or `undefined` if it fits. */
export const checkSize = (
  { node }: Raft.Raft,
  { byteLength: bytes }: Uint8Array
): CommandTooLarge | undefined => {
  const maxBytes = node.config.maxCommandBytes
  return bytes > maxBytes ? new CommandTooLarge({ bytes, maxBytes }) : undefined
}

/**
 * The parts of a node that `Reads` and `Proposals` need to find the leader, to wait for one, and to confirm a
 * read.
 */
export const observe = ({ calls, node, statusWatch }: Raft.Raft) => ({
  state: node.state,
  nowMillis: node.nowMillis,
  stopped: node.supervisor.stopped,
  nextStatus: statusWatch.next,
  confirmRead: calls.confirmRead
})

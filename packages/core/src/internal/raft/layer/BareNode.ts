/**
 * What `Raft` and `OnDiskRaft` share: a bare Raft node, without state machines. They differ in their
 * `Application`.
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

export interface Kind<Found extends number | undefined, Reply, Methods> {
  readonly readsWaitUntil: Reads.ReadsWait
  /**
   * Refuses a store that does not match the application. Returns an index that the application has applied,
   * if it knows one.
   */
  readonly checkStore: (recovered: RecoveredState) => Effect.Effect<Found, InvalidOptions | StorageError>
  readonly make: (
    raft: Raft.Raft,
    found: Found
  ) => Effect.Effect<
    { readonly application: Application<Reply>; readonly methods: Methods },
    never,
    Scope.Scope
  >
}

export const checkOptions = (given: NodeOptions.NumericOptions) =>
  NodeOptions.check(given, (config) => ResolvedConfig.makeEffect(config))

/** Starts a node, which runs until the Scope closes or the node fails. */
export const start = Effect.fnUntraced(function* <Found extends number | undefined, Reply, Methods>(
  given: NodeOptions.NumericOptions,
  { checkStore, make, readsWaitUntil }: Kind<Found, Reply, Methods>
) {
  const options = yield* checkOptions(given)
  const run = Effect.gen(function* () {
    const supervisor = yield* Supervisor.make(options.nodeId)
    const store = yield* Scope.provide(openStore(options), supervisor.scope)
    const found = yield* checkStore(store.recovered)
    const { snapshot } = store.recovered
    const prepared = { snapshot, committed: found ?? 0, identity: { machines: [] }, needsCheck: false }
    const raft = yield* Raft.make({ ...options, store, prepared, machines: [], readsWaitUntil }, supervisor)
    const { application, methods } = yield* Scope.provide(make(raft, found), supervisor.scope)
    yield* Raft.start(raft, application)
    // The applier's own index would include messages in the current batch that the service has not taken yet.
    const appliedIndex = () => SubscriptionRef.getUnsafe(raft.node.applied)
    const queued = () => raft.calls.admission.queue.size
    const metrics = { appliedIndex, snapshotBytes: raft.snapshotter.sizeBytes, queued }
    yield* NodeMetrics.register(raft, metrics)
    yield* Effect.addFinalizer((exit) => GracefulStop.transferLeadership(raft, exit))
    return { ...Administration.make(raft, metrics, options.attributes, yield* Effect.context()), ...methods }
  })
  return yield* NodeMetrics.withAttributes(options, run)
})

export const refuseDirectory = (detail: string) => new InvalidOptions({ option: "directory", detail })

/** Whether `OnDiskRaft.seed` started writing the store but did not finish. */
export const isSeeding = ({ identity }: RecoveredState): boolean => identity?.isSeeding === true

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

export const checkSize = (
  { node }: Raft.Raft,
  { byteLength: bytes }: Uint8Array
): CommandTooLarge | undefined => {
  const maxBytes = node.config.maxCommandBytes
  return bytes > maxBytes ? new CommandTooLarge({ bytes, maxBytes }) : undefined
}

/** The view of a node that calls need in order to wait for a leader. */
export const observe = ({ calls, node, statusWatch }: Raft.Raft) => ({
  state: node.state,
  nowMillis: node.nowMillis,
  stopped: node.supervisor.stopped,
  nextStatus: statusWatch.next,
  confirmRead: calls.confirmRead
})

/**
 * Holds the calls of a state machine until its state has all migrations that this binary lists, because the handlers are
 * written for that schema. Migrations are never undone, so the gate opens once, and `host/Migrator` does that.
 */
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import {
  MachineNotActive,
  MigrationPending,
  NoLeader,
  Overloaded,
  type SpecificReason
} from "../../../RaftError.ts"
import * as NodeState from "../../raft/consensus/NodeState.ts"
import type { ResolvedConfig } from "../../raft/model/ResolvedConfig.ts"
import type { RunningMigration } from "../../raft/model/RunningMigration.ts"
import type { ReadonlyLatch } from "../../raft/RaftHandle.ts"
import type { Admission } from "./Admission.ts"
import type { Replica } from "./Replica.ts"
import type { Replicas } from "./Replicas.ts"
import { withMigration } from "../errors/Migrations.ts"

export interface MigrationGate {
  /** The replica whose calls must wait. A node has at most one with migrations. */
  readonly pending: Replica | undefined
  /** Whether that machine is being added to a running cluster, and so waits for all members. */
  readonly isAdding: () => boolean
  /** Why a call of the pending replica is not answered now. */
  readonly refusal: () => SpecificReason
  /** Waits until the gate is open, for at most the request timeout. */
  readonly wait: Effect.Effect<void, SpecificReason>
  readonly open: () => void
  /** The node stops: ends all waits. */
  readonly failAll: (reason: SpecificReason) => void
}

interface GatedNode {
  readonly config: ResolvedConfig
  readonly state: () => NodeState.NodeState
  /** Opens when the node has caught up, and passed its start check. */
  readonly checked: ReadonlyLatch
  readonly health: { readonly runningMigration: () => RunningMigration | undefined }
}

export const make = (node: GatedNode, replicas: Replicas, admission: Admission): MigrationGate => {
  const { maxQueuedRequests, requestTimeoutMillis } = node.config
  const replica = replicas.all.find(({ machine }) => machine.migrations !== undefined)
  const opened = Deferred.makeUnsafe<void, SpecificReason>()
  const startIndex = node.state().commitIndex
  let waiting = 0

  // Until then the log may still create the machine. The only voter passes its check before it has replayed its log.
  const hasCaughtUp = () => node.checked.isOpen() && replicas.clock.index >= startIndex
  const isAdding = () => gate.pending !== undefined && hasCaughtUp() && admission.isWaiting(gate.pending)
  const findLacking = () => (isAdding() ? admission.lacking(replica!.machine) : [])

  const refusal = (): SpecificReason => {
    const machine = replica!.machine.name
    const lacking = findLacking()
    if (lacking.length > 0) return new MachineNotActive({ machine, isRemoved: false, lacking })
    const migration = node.health.runningMigration()
    if (waiting >= maxQueuedRequests)
      return withMigration(
        new Overloaded({ bound: "maxQueuedRequests", limit: maxQueuedRequests }),
        migration
      )
    return NodeState.leaderOf(node.state()) === null
      ? new NoLeader({ waitedMillis: requestTimeoutMillis })
      : new MigrationPending({ machine, ...(migration && { migration }) })
  }

  const wait: MigrationGate["wait"] = Effect.suspend(() => {
    if (gate.pending === undefined) return Effect.void
    if (waiting >= maxQueuedRequests || findLacking().length > 0) return Effect.fail(refusal())
    return Effect.acquireUseRelease(
      Effect.sync(() => waiting++),
      () =>
        Effect.timeoutOrElse(Deferred.await(opened), {
          duration: requestTimeoutMillis,
          orElse: () => Effect.fail(refusal())
        }),
      () => Effect.sync(() => waiting--)
    )
  })

  const gate: MigrationGate & { pending: Replica | undefined } = {
    pending: replica,
    isAdding,
    refusal,
    wait,
    open: () => {
      gate.pending = undefined
      Deferred.doneUnsafe(opened, Effect.void)
    },
    failAll: (reason) => void Deferred.doneUnsafe(opened, Effect.fail(reason))
  }
  return gate
}

/**
 * Holds the calls of a state machine until its state has all migrations that this binary lists, because the
 * handlers are written for that schema. Migrations are never undone, so the gate opens once, and `Migrator`
 * does that.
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
import type { Replica } from "../replica/Replica.ts"
import type { MachineHost } from "../host/MachineHost.ts"
import type { Gate } from "../host/Machines.ts"
import { withMigration } from "../errors/Migrations.ts"

export interface MigrationGate extends Gate {
  readonly refusal: () => SpecificReason
  readonly open: () => void
  /** The node stops: ends all waits. */
  readonly failAll: (reason: SpecificReason) => void
}

export const make = (node: MachineHost, replica: Replica): MigrationGate => {
  const { rollout, replicas } = node
  const { maxQueuedRequests, requestTimeoutMillis } = node.config
  const opened = Deferred.makeUnsafe<void, SpecificReason>()
  const startIndex = node.state().commitIndex
  let waiting = 0

  // Until then the log may still create the machine. The only voter passes its check before it has replayed
  // its log.
  const hasCaughtUp = () => node.checked.isOpen() && replicas.clock.index >= startIndex
  const isAdding = () => gate.pending !== undefined && hasCaughtUp() && rollout.isWaiting(gate.pending)
  const findLacking = () => (isAdding() ? rollout.lacking(replica.machine) : [])

  const refusal = (): SpecificReason => {
    const machine = replica.machine.name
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
    pending: replica.machine.migrations && replica,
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

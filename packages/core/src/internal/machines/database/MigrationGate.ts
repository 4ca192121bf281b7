/**
 * The migration gate holds a node's calls to its database until the state has all migrations that this binary
 * lists. The binary's handlers and queries are written for that schema, and could fail on an older one.
 * Migrations are never undone, so `Migrator` opens the gate once, and it stays open.
 *
 * A call waits for at most the request timeout, and only `maxQueuedRequests` calls may wait. A call that the
 * gate refuses has had no effect. `Gate` describes the members that callers use.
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
  /** Lets the waiting calls and all later ones pass. */
  readonly open: () => void
  /** Fails the waiting calls when the node stops. */
  readonly failAll: (reason: SpecificReason) => void
}

export const make = (node: MachineHost, replica: Replica): MigrationGate => {
  const { rollout, replicas } = node
  const { maxQueuedRequests, requestTimeoutMillis } = node.config
  const opened = Deferred.makeUnsafe<void, SpecificReason>()
  const commitIndexAtStart = node.state().commitIndex
  /** The number of calls that are waiting for the gate to open. */
  let waitingCalls = 0

  /**
   * Whether this node has applied enough of the log to know if the database exists. Passing the start check
   * is not sufficient, because the only voter passes it before it has replayed its log.
   */
  const hasCaughtUp = () => node.checked.isOpen() && replicas.clock.index >= commitIndexAtStart

  /**
   * Whether the database is being added to a running cluster. It is then created only when all members run a
   * binary that has it (see `Rollout`).
   */
  const isAdding = () => gate.pending !== undefined && hasCaughtUp() && rollout.isWaiting(gate.pending)

  /** The members that keep the database from being added. While there are any, calls fail without waiting. */
  const findLackingMembers = () => (isAdding() ? rollout.lacking(replica.machine) : [])

  /** The most specific reason why a call cannot pass now. */
  const refusal = (): SpecificReason => {
    const machine = replica.machine.name
    const lacking = findLackingMembers()
    if (lacking.length > 0) return new MachineNotActive({ machine, isRemoved: false, lacking })
    const migration = node.health.runningMigration()
    if (waitingCalls >= maxQueuedRequests)
      return withMigration(
        new Overloaded({ bound: "maxQueuedRequests", limit: maxQueuedRequests }),
        migration
      )
    if (NodeState.leaderOf(node.state()) === null) return new NoLeader({ waitedMillis: requestTimeoutMillis })
    return new MigrationPending({ machine, ...(migration && { migration }) })
  }

  const wait: MigrationGate["wait"] = Effect.suspend(() => {
    if (gate.pending === undefined) return Effect.void
    if (waitingCalls >= maxQueuedRequests || findLackingMembers().length > 0) return Effect.fail(refusal())
    return Effect.acquireUseRelease(
      Effect.sync(() => {
        waitingCalls += 1
      }),
      () =>
        Effect.timeoutOrElse(Deferred.await(opened), {
          duration: requestTimeoutMillis,
          orElse: () => Effect.fail(refusal())
        }),
      () =>
        Effect.sync(() => {
          waitingCalls -= 1
        })
    )
  })

  const gate: MigrationGate & { pending: Replica | undefined } = {
    // The gate is open whenever `pending` is `undefined`. Without a list of migrations, it is open from the
    // start.
    pending: replica.machine.migrations === undefined ? undefined : replica,
    isAdding,
    refusal,
    wait,
    open: () => {
      gate.pending = undefined
      Deferred.doneUnsafe(opened, Effect.void)
    },
    failAll: (reason) => {
      Deferred.doneUnsafe(opened, Effect.fail(reason))
    }
  }
  return gate
}

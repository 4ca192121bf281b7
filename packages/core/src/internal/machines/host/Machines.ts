/**
 * The state machines of a node as Raft's `Application`: each member of that port leads from here to the part that has it.
 */
import * as Effect from "effect/Effect"
import * as Queue from "effect/Queue"
import type { Application } from "../../raft/Application.ts"
import { isForwardingMessage } from "../../raft/calls/Forwarding.ts"
import * as MessageCheck from "../../raft/consensus/MessageCheck.ts"
import * as Migrator from "./Migrator.ts"
import * as StateChecks from "./StateChecks.ts"
import * as EngineCheck from "../database/EngineCheck.ts"
import type { Reply } from "../sessions/EntryResult.ts"
import type { Host } from "./Host.ts"
import * as MachineApplier from "./MachineApplier.ts"
import * as MachineCalls from "./MachineCalls.ts"
import * as MachineSnapshots from "./MachineSnapshots.ts"
import { withMigration } from "../errors/Migrations.ts"

export const make = Effect.fnUntraced(function* (node: Host) {
  const calls = yield* MachineCalls.make(node)
  const snapshots = yield* MachineSnapshots.make(node)
  const { onDisk } = snapshots
  const checks = yield* StateChecks.make(node, onDisk)
  const { tookEffect, ...applier } = MachineApplier.make(node, checks, onDisk, calls.expireWrites)
  const migrationRequests = yield* Migrator.makeRequests
  const checkEngines = EngineCheck.make(node.engine, node.peers)
  node.explainWaits((reason) => withMigration(reason, node.health.runningMigration()))

  const application: Application<Reply> = {
    ...applier,
    snapshot: snapshots.snapshot,
    snapshotHints: snapshots.snapshotHints,
    copyForPeer: onDisk?.copyForPeer,
    forwarding: calls.forwarding,
    onTurn: (turn) => {
      if (turn.before.role._tag === "Leader" && turn.after.role._tag !== "Leader") calls.onStepDown()
      onDisk?.onTurn()
      const warnings = checkEngines(turn)
      if (warnings !== undefined) node.supervisor.runFork(warnings)
    },
    onMessage: (from, message) => {
      if (message._tag === "ForwardProposal") return calls.answerProbe(from, message)
      if (isForwardingMessage(message) || !MessageCheck.isMember(node.state(), from)) return false
      if (message._tag === "RequestMigration") Queue.offerUnsafe(migrationRequests, message)
      else checks.onMessage(from, message)
      return true
    },
    onStop: () => calls.onStop(node.supervisor.stopped()!)
  }
  return { application, calls, snapshots, checks, migrationRequests, tookEffect }
})

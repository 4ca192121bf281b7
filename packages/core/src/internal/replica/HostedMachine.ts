/** One state machine of a running node, for the modules that serve its callers. */
import type * as Effect from "effect/Effect"
import { MachineNotActive, type RaftErrorReason } from "../../RaftError.ts"
import * as Reads from "../calls/Reads.ts"
import * as Timestamps from "../consensus/Timestamps.ts"
import type { AppliedState } from "../model/AppliedState.ts"
import type { Machine } from "../model/Machine.ts"
import type { MachineStatus, ScheduledItem } from "../model/RaftStatus.ts"
import * as Scheduler from "../schedule/Scheduler.ts"
import * as ScheduleReport from "../schedule/ScheduleReport.ts"
import type { Replica } from "./Replica.ts"
import type { RunningNode } from "../node/RunningNode.ts"

export interface HostedMachine {
  readonly node: RunningNode
  readonly machine: Machine
  readonly replica: Replica
  readonly scheduler: Scheduler.Scheduler
  /** Calls `f` with the state: after a quorum round or under a lease, or without `options` with whatever is applied. */
  readonly read: <A>(
    f: (applied: AppliedState) => A,
    options?: Reads.Options
  ) => Effect.Effect<A, RaftErrorReason>
  readonly status: () => MachineStatus
  /** The first items of its schedule. */
  readonly scheduled: (limit: number) => ReadonlyArray<ScheduledItem>
}

export const make = (node: RunningNode, replica: Replica): HostedMachine => {
  const { lifecycle, machine, schedule: table, view } = replica
  const scheduler = Scheduler.make(node, machine, table)
  const sources = { machine, table, failureOf: scheduler.failureOf }
  const logMillis = () =>
    Timestamps.current(node.state(), { nowMillis: node.nowMillis(), wallMillis: node.wallMillis() })
  const checkRemoved = () =>
    lifecycle() === "Removed"
      ? new MachineNotActive({ machine: machine.name, isRemoved: true, lacking: [] })
      : undefined
  const findFailedUpgrade = () => {
    const { error = null, version = 0 } = replica.upgradeFailure ?? {}
    const isPending = lifecycle() !== "Removed" && replica.version() < version && version <= machine.version
    return isPending && { failedUpgrade: { version, error } }
  }
  const findPendingUpgrade = () => {
    const pendingUpgrade = node.admission.pendingUpgrade(replica)
    return pendingUpgrade && { pendingUpgrade }
  }
  return {
    node,
    machine,
    replica,
    scheduler,
    read: (f, options) => {
      const read = () => f(view())
      return options === undefined
        ? node.readApplied(read, checkRemoved)
        : Reads.read(node, read, options, checkRemoved)
    },
    status: () => ({
      name: machine.name,
      state: lifecycle() === "Removed" ? "Removed" : node.admission.isWaiting(replica) ? "Waiting" : "Active",
      version: replica.version(),
      oldestVersion:
        node.state().snapshot?.machines?.find(({ name }) => name === machine.name)?.version ??
        machine.firstVersion,
      ...findFailedUpgrade(),
      ...findPendingUpgrade(),
      ...(replica.isFull() && { isOverQuota: true }),
      schedule: ScheduleReport.status(sources, logMillis())
    }),
    scheduled: (limit) => ScheduleReport.list(sources, limit)
  }
}

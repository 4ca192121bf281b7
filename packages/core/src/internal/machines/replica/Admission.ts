/**
 * Decides when the entries of a state machine may enter the log. A member that lacks the machine would stop at the first
 * one, so a machine that is added to a running cluster waits until every member announces it. The machines with which the
 * cluster was created do not wait: all bootstrap members have them, and one of those may be down. But a
 * machine whose earlier versions were deleted is always created by an entry, so that the log names its version.
 */
import * as NodeState from "../../raft/consensus/NodeState.ts"
import { hasJoined } from "../../raft/model/ClusterIdentity.ts"
import type { NodeId } from "../../raft/model/NodeId.ts"
import type { MachineStatus } from "../model/RaftStatus.ts"
import * as SupportedVersion from "./SupportedVersion.ts"
import type { Replica } from "./Replica.ts"
import type { Machine } from "../definition/Machine.ts"
import type { StoredIdentity } from "../model/Store.ts"
import type { MachineConfig } from "../model/MachineConfig.ts"

export interface Admission {
  /** Whether the machine still has to be created by the leader. */
  readonly isWaiting: (replica: Replica) => boolean
  /** The highest version that all members support; -1 if one lacks the machine, or has not connected. */
  readonly commonVersion: (machine: Machine) => number
  /** The members that lack the machine, have not connected, or support only deleted versions. */
  readonly lacking: (machine: Machine) => ReadonlyArray<NodeId>
  /** The members that keep the group from the highest version that this node supports, if there are any. */
  readonly pendingUpgrade: (replica: Replica) => MachineStatus["pendingUpgrade"]
}

export const make = (options: {
  readonly config: MachineConfig
  readonly identity: () => StoredIdentity
  readonly state: () => NodeState.NodeState
  readonly attributesOf: (peer: NodeId) => Readonly<Record<string, string>>
}): Admission => {
  const { attributesOf, config, identity, state } = options
  const isBootstrapped = ({ firstVersion, name }: Machine) =>
    firstVersion === 0 && identity().bootstrapMachines?.includes(name) === true && !hasJoined(identity())
  const versionOf = (peer: NodeId, machine: Machine) =>
    SupportedVersion.fromAttributes(attributesOf(peer), machine)
  const isWaiting = ({ lifecycle, machine }: Replica) => lifecycle() === "Absent" && !isBootstrapped(machine)
  return {
    isWaiting,
    commonVersion: (machine) =>
      Math.min(
        SupportedVersion.highest(machine, config),
        ...NodeState.peersOf(state()).map((peer) => versionOf(peer, machine))
      ),
    lacking: (machine) =>
      NodeState.peersOf(state()).filter((peer) => versionOf(peer, machine) < machine.firstVersion),
    pendingUpgrade: (replica) => {
      const { lifecycle, machine } = replica
      const version = SupportedVersion.highest(machine, config)
      if (lifecycle() === "Removed" || (!isWaiting(replica) && replica.version() >= version)) return undefined
      const waitingFor = NodeState.peersOf(state()).filter((peer) => versionOf(peer, machine) < version)
      return waitingFor.length === 0 ? undefined : { version, waitingFor }
    }
  }
}

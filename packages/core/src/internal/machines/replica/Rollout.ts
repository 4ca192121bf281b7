/**
 * Decides when the entries of a state machine may enter the log. A member that lacks the machine would stop
 * at the first one, so a machine that is added to a running cluster waits until every member announces it.
 * The machines with which the cluster was created do not wait: all bootstrap members have them, and one of
 * those may be down. But a machine whose earlier versions were deleted is always created by an entry, so that
 * the log names its version.
 */
import * as NodeState from "../../raft/consensus/NodeState.ts"
import { hasJoined } from "../../raft/model/ClusterIdentity.ts"
import type { NodeId } from "../../raft/model/NodeId.ts"
import type { MachineStatus } from "../model/RaftStatus.ts"
import type { Replica } from "./Replica.ts"
import type { Machine } from "../definition/Machine.ts"
import type { StoredIdentity } from "../model/Store.ts"
import type { MachineConfig } from "../model/MachineConfig.ts"
import type { RaftHandle } from "../../raft/RaftHandle.ts"

/**
 * The transport attribute by which a node tells its peers which state machines it has, and the highest
 * version of each that it supports. Its value lists `id:version`, separated by commas.
 */
const attribute = "machines"

export const highestVersion = ({ firstVersion, version }: Machine, config: MachineConfig): number =>
  Math.max(firstVersion, Math.min(version, config.maxMachineVersion))

export const toAttributes = (
  machines: ReadonlyArray<Machine>,
  config: MachineConfig
): Record<string, string> => ({
  [attribute]: machines.map((machine) => `${machine.id}:${highestVersion(machine, config)}`).join()
})

export type Rollout = ReturnType<typeof make>

export const make = (
  { peers, state }: Pick<RaftHandle<unknown>, "peers" | "state">,
  config: MachineConfig,
  identity: () => StoredIdentity
) => {
  const isBootstrapped = ({ firstVersion, name }: Machine) =>
    firstVersion === 0 && identity().bootstrapMachines?.includes(name) === true && !hasJoined(identity())
  /** The version that a peer announces; -1 if it lacks the machine, or has not connected. */
  const versionOf = (peer: NodeId, { id }: Machine): number => {
    const listed = peers.attributesOf(peer)[attribute]?.split(",")
    const announced = listed?.find((each) => each.startsWith(`${id}:`))
    const version = Number(announced?.split(":")[1])
    return Number.isSafeInteger(version) && version >= 0 ? version : -1
  }
  /** Whether the machine still has to be created by the leader. */
  const isWaiting = ({ lifecycle, machine }: Replica) => lifecycle() === "Absent" && !isBootstrapped(machine)
  return {
    isWaiting,
    /** The highest version that all members support; -1 if one lacks the machine, or has not connected. */
    commonVersion: (machine: Machine) =>
      Math.min(
        highestVersion(machine, config),
        ...NodeState.peersOf(state()).map((peer) => versionOf(peer, machine))
      ),
    /** The members that lack the machine, have not connected, or support only deleted versions. */
    lacking: (machine: Machine) =>
      NodeState.peersOf(state()).filter((peer) => versionOf(peer, machine) < machine.firstVersion),
    /** The members that keep the group from the highest version that this node supports, if there are any. */
    pendingUpgrade: (replica: Replica): MachineStatus["pendingUpgrade"] => {
      const { lifecycle, machine } = replica
      const version = highestVersion(machine, config)
      if (lifecycle() === "Removed" || (!isWaiting(replica) && replica.version() >= version)) return undefined
      const waitingFor = NodeState.peersOf(state()).filter((peer) => versionOf(peer, machine) < version)
      return waitingFor.length === 0 ? undefined : { version, waitingFor }
    }
  }
}

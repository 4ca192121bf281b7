/**
 * Tracks which state machines the members have, and which versions of them. `MachineUpgrade` uses this to
 * choose the version to propose, and `MachineCalls` to decide whether the entries of a new state machine may
 * enter the log.
 *
 * A member that lacks a state machine would stop at the first of its entries. So a state machine that is
 * added to a running cluster _waits_ until every member announces it. Those with which the cluster was
 * created do not wait, because all bootstrap members are known to have them, and waiting for a member that is
 * down would only block calls. The exception is a state machine whose earlier versions were deleted from the
 * code. It is always created by an `Upgrade` entry, so that the log says at which version it begins.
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

/**
 * Stands for the version of a peer that lacks the state machine, or has not connected. It is below all
 * others.
 */
const noVersion = -1

/**
 * The highest version that this node supports: its newest one, unless the option `maxMachineVersion` holds it
 * back. It is never a version that was deleted from this binary.
 */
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
  /**
   * Whether this node knows that the cluster was created with the state machine, at version 0. A node that
   * has joined later cannot know that.
   */
  const isBootstrapped = ({ firstVersion, name }: Machine) =>
    firstVersion === 0 && identity().bootstrapMachines?.includes(name) === true && !hasJoined(identity())
  /** The highest version that a peer announces, or `noVersion`. */
  const versionOf = (peer: NodeId, { id }: Machine): number => {
    const listed = peers.attributesOf(peer)[attribute]?.split(",")
    const announced = listed?.find((each) => each.startsWith(`${id}:`))
    const version = Number(announced?.split(":")[1])
    return Number.isSafeInteger(version) && version >= 0 ? version : noVersion
  }
  /** Whether the machine still has to be created by the leader. */
  const isWaiting = ({ lifecycle, machine }: Replica) => lifecycle() === "Absent" && !isBootstrapped(machine)
  return {
    isWaiting,
    /** The highest version that all members support, or `noVersion` if one of them announces none. */
    commonVersion: (machine: Machine) =>
      Math.min(
        highestVersion(machine, config),
        ...NodeState.peersOf(state()).map((peer) => versionOf(peer, machine))
      ),
    /**
     * The members that lack the state machine, have not connected, or support only versions that were deleted
     * from this binary.
     */
    lacking: (machine: Machine) =>
      NodeState.peersOf(state()).filter((peer) => versionOf(peer, machine) < machine.firstVersion),
    /** The members that keep the group from the highest version that this node supports, if there are any. */
    pendingUpgrade: (replica: Replica): MachineStatus["pendingUpgrade"] => {
      const { lifecycle, machine } = replica
      const version = highestVersion(machine, config)
      if (lifecycle() === "Removed") return undefined
      const isUpgraded = !isWaiting(replica) && replica.version() >= version
      if (isUpgraded) return undefined
      const waitingFor = NodeState.peersOf(state()).filter((peer) => versionOf(peer, machine) < version)
      return waitingFor.length === 0 ? undefined : { version, waitingFor }
    }
  }
}

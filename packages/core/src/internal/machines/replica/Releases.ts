/**
 * The releases of a node and its peers, of which they announce the label and the API hash when they connect.
 * Nothing is recorded.
 *
 * While the APIs of the connected members differ, a field that this node does not know may matter to another
 * one. So the node takes only what it decodes exactly. Otherwise it ignores unknown fields, as a web server
 * does.
 */
import { ApiMismatch } from "../../../RaftError.ts"
import * as NodeState from "../../raft/consensus/NodeState.ts"
import type { Machine, MethodKind } from "../definition/Machine.ts"
import type { NodeId } from "../../raft/model/NodeId.ts"
import type { RaftStatus } from "../model/RaftStatus.ts"
import type { RaftHandle } from "../../raft/RaftHandle.ts"

type Attributes = Readonly<Record<string, string>>

const hashAttribute = "apiHash"
const labelAttribute = "releaseLabel"

/** At most one machine of a node has a database, so a node has at most one hash. */
export const toAttributes = (machines: ReadonlyArray<Machine>, label: string | undefined): Attributes => {
  const hash = machines.find(({ isDatabase }) => isDatabase)?.api?.hash()
  return {
    ...(hash !== undefined && { [hashAttribute]: hash }),
    ...(label !== undefined && { [labelAttribute]: label })
  }
}

export type Releases = ReturnType<typeof make>

export const make = ({ peers, state }: Pick<RaftHandle<unknown>, "peers" | "state">, own: Attributes) => {
  const { attributesOf, connected } = peers
  const listConnected = () => NodeState.peersOf(state()).filter((peer) => connected.has(peer))
  const isOther = (peer: NodeId): boolean => {
    const hash = attributesOf(peer)[hashAttribute]
    return hash !== undefined && hash !== own[hashAttribute]
  }
  /** Runs for every call, so it looks at the membership only when it has found another hash. */
  const apisDiffer = (): boolean => {
    for (const peer of connected) if (isOther(peer) && NodeState.peersOf(state()).includes(peer)) return true
    return false
  }
  return {
    apisDiffer,
    /** The connected members that have another API hash. */
    withOtherApi: () => listConnected().filter(isOther),
    /**
     * Why this node must not take an encoded call or item while APIs differ. `from` has forwarded it, and
     * counts even if it has disconnected since.
     */
    checkExact: ({ api, name }: Machine, kind: MethodKind, bytes: Uint8Array, from?: NodeId) => {
      if (!apisDiffer() && (from === undefined || !isOther(from))) return undefined
      const detail = api?.findMismatch(kind, bytes)
      return detail === undefined
        ? undefined
        : new ApiMismatch({ machine: name, nodeId: state().self, detail })
    },
    status: (): Pick<RaftStatus, "releases"> => {
      const { self } = state()
      const releases = [self, ...listConnected()].toSorted().flatMap((nodeId) => {
        const { [hashAttribute]: hash = null, [labelAttribute]: label = null } =
          nodeId === self ? own : attributesOf(nodeId)
        return hash === null && label === null ? [] : [{ nodeId, apiHash: hash, label }]
      })
      return releases.length === 0 ? {} : { releases }
    }
  }
}

/**
 * The releases of a node and its peers, of which they announce the label and the API hash when they connect. Nothing is recorded.
 *
 * While the APIs of the connected members differ, a field that this node does not know may matter to another one. So
 * the node takes only what it decodes exactly. Otherwise it ignores unknown fields, as a web server does.
 */
import { ApiMismatch } from "../../../RaftError.ts"
import * as NodeState from "../../raft/consensus/NodeState.ts"
import type { Machine, MethodKind } from "../definition/Machine.ts"
import type { NodeId } from "../../raft/model/NodeId.ts"
import type { RaftStatus } from "../model/RaftStatus.ts"

type Attributes = Readonly<Record<string, string>>

const hashAttribute = "apiHash"
const labelAttribute = "releaseLabel"

/** At most one machine of a node is on disk, so a node has at most one hash. */
export const toAttributes = (machines: ReadonlyArray<Machine>, label: string | undefined): Attributes => {
  const hash = machines.find(({ api }) => api !== undefined)?.api?.hash()
  return {
    ...(hash !== undefined && { [hashAttribute]: hash }),
    ...(label !== undefined && { [labelAttribute]: label })
  }
}

export interface Releases {
  readonly apisDiffer: () => boolean
  /** The connected members that have another API hash. */
  readonly withOtherApi: () => ReadonlyArray<NodeId>
  /**
   * Why this node must not take an encoded call or item while APIs differ. `from` has forwarded it, and counts even if
   * it has disconnected since.
   */
  readonly checkExact: (
    machine: Machine,
    kind: MethodKind,
    bytes: Uint8Array,
    from?: NodeId
  ) => ApiMismatch | undefined
  readonly status: () => Pick<RaftStatus, "releases">
}

export const make = (options: {
  readonly own: Attributes
  readonly state: () => NodeState.NodeState
  readonly connected: ReadonlySet<NodeId>
  readonly attributesOf: (peer: NodeId) => Attributes
}): Releases => {
  const { attributesOf, connected, own, state } = options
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
    withOtherApi: () => listConnected().filter(isOther),
    checkExact: ({ api, name }, kind, bytes, from) => {
      if (!apisDiffer() && (from === undefined || !isOther(from))) return undefined
      const detail = api?.findMismatch(kind, bytes)
      return detail === undefined
        ? undefined
        : new ApiMismatch({ machine: name, nodeId: state().self, detail })
    },
    status: () => {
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

/**
 * The partitions and cut links of a simulated network. This is only the record of what a test has broken:
 * `MemoryNetwork` consults it, and drops the messages.
 */
import type { NodeId } from "@effect-raft/core/Identity"

/** One direction between two nodes. */
export interface Direction {
  readonly from: NodeId
  readonly to: NodeId
}

/**
 * Which nodes can reach each other. There are three independent ways to break the network: cutting one
 * direction between two nodes, isolating a node from everyone, and partitioning the nodes into groups. A
 * message is lost if any of them applies, so `repair` and `rejoin` may not be enough to let it through.
 * `heal` undoes all three.
 */
export class Topology {
  /** The directions that are cut, by `keyOf`. */
  private readonly cuts = new Set<string>()
  private readonly isolated = new Set<NodeId>()
  /** The number of the group of each node that the partition names. `undefined` if there is no partition. */
  private groups: ReadonlyMap<NodeId, number> | undefined

  /**
   * Whether messages in this direction are lost. If one of the two ends is not a node of the cluster, such as
   * a client, pass its name as `external`. Such an end reaches all sides of a partition, unless the partition
   * puts it into a group.
   */
  isCut(direction: Direction, external?: string): boolean {
    const { from, to } = direction
    if (this.isolated.has(from) || this.isolated.has(to)) return true
    if (this.cuts.has(keyOf(direction))) return true
    if (this.groups === undefined) return false
    if (external !== undefined && !this.groups.has(external)) return false
    return this.groups.get(from) !== this.groups.get(to)
  }

  cut(direction: Direction): void {
    this.cuts.add(keyOf(direction))
  }

  repair(direction: Direction): void {
    this.cuts.delete(keyOf(direction))
  }

  isolate(node: NodeId): void {
    this.isolated.add(node)
  }

  rejoin(node: NodeId): void {
    this.isolated.delete(node)
  }

  /** Replaces the previous partition. The nodes that `groups` does not name form one more group together. */
  partition(groups: ReadonlyArray<ReadonlyArray<NodeId>>): void {
    this.groups = new Map(groups.flatMap((group, number) => group.map((node) => [node, number] as const)))
  }

  heal(): void {
    this.cuts.clear()
    this.isolated.clear()
    this.groups = undefined
  }
}

/** A direction as the key of a map. */
export const keyOf = (direction: Direction): string => `${direction.from}>${direction.to}`

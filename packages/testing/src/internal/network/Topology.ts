/** The partitions and cut links of a simulated network. */
import type { NodeId } from "@effect-raft/core/Identity"

/** One direction between two nodes. */
export interface Direction {
  readonly from: NodeId
  readonly to: NodeId
}

/**
 * Which nodes can reach each other. A link has one direction, so a test can break one and keep the other.
 * Partitions, isolated nodes and single cuts add up; `heal` removes all of them.
 */
export class Topology {
  private readonly cuts = new Set<string>()
  private readonly isolated = new Set<NodeId>()
  private groups: ReadonlyMap<NodeId, number> | undefined

  /**
   * Whether messages from `from` to `to` are lost. `external` is the end that is not one of the nodes, such
   * as a client. It reaches all sides of a partition that does not name it.
   */
  isCut(direction: Direction, external?: string): boolean {
    const groups = external === undefined || this.groups?.has(external) ? this.groups : undefined
    return (
      this.isolated.has(direction.from) ||
      this.isolated.has(direction.to) ||
      this.cuts.has(keyOf(direction)) ||
      groups?.get(direction.from) !== groups?.get(direction.to)
    )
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

  /** Replaces the previous partition. Nodes that are in no group form another group. */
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

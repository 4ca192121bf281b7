/**
 * Checks and resolves the names by which a test refers to nodes and clients. A fault for a misspelled name
 * would do nothing, and the test would pass without having tested anything, so an unknown name throws.
 *
 * A node has an _id_, such as `n1`, and an _address_, such as `g1/n1` in a cluster with the `groupId` g1.
 * Without a `groupId`, the two are the same. Clusters that run `beside` each other share a `Testbed`, which
 * knows all their nodes by address, and all their clients by name.
 */
import type { AnyNodes } from "./Nodes.ts"

/** Returns the id of the cluster's node that has this id or address. Throws if there is none. */
export const resolveNodeId = ({ addressOf, nodeIds }: AnyNodes<unknown>, name: string): string => {
  const nodeId = nodeIds.find((each) => each === name || addressOf(each) === name)
  if (nodeId !== undefined) return nodeId
  throw new Error(`invalid node id "${name}": expected one of ${nodeIds.join(", ")}`)
}

/**
 * One direction between two ends. An _end_ is a node of this cluster, a node of another cluster, or a client.
 */
interface Link {
  readonly from: string
  readonly to: string
}

/**
 * Checks the names in a network fault. The `resolve` functions return them in the form that the cluster's
 * network expects, and the `describe` functions in the form for the trace. All of them throw if a name is
 * unknown.
 */
export const makeNetworkNames = (cluster: AnyNodes<unknown>) => {
  const { addressOf, nodeIds, testbed } = cluster
  const isOwnNode = (name: string) => nodeIds.some((nodeId) => nodeId === name || addressOf(nodeId) === name)
  const isForeignNode = (name: string) => !isOwnNode(name) && testbed.hosts.has(name)

  /** Returns the id of a node of this cluster, and the name of any other end unchanged. */
  const resolveEnd = (name: string) => {
    if (isOwnNode(name)) return resolveNodeId(cluster, name)
    const otherEnds = [...testbed.clients.keys(), ...testbed.hosts.keys()].filter((end) => !isOwnNode(end))
    if (otherEnds.includes(name)) return name
    // The name is unknown. If the test has only this cluster's nodes, throw the error that speaks only of
    // nodes.
    if (otherEnds.length === 0) return resolveNodeId(cluster, name)
    throw new Error(
      `invalid node or client "${name}": expected one of ${[...nodeIds, ...otherEnds].join(", ")}`
    )
  }

  /** Several clusters can share a trace, so it shows a node's address instead of its id. */
  const describeEnd = (name: string) =>
    isOwnNode(name) ? addressOf(resolveNodeId(cluster, name)) : resolveEnd(name)

  const describeLink = ({ from, to }: Link) => `from ${describeEnd(from)} to ${describeEnd(to)}`

  /**
   * A cluster's faults affect only the links that have one of its own nodes at an end. Its network would
   * accept a fault for any other link, but that fault would do nothing.
   */
  const checkIsOwnLink = (link: Link): void => {
    if (isOwnNode(link.from) || isOwnNode(link.to)) return
    throw new Error(`invalid link ${describeLink(link)}: use the cluster of a node at one of its ends`)
  }

  const resolveLink = (link: Link): Link => {
    checkIsOwnLink(link)
    return { from: resolveEnd(link.from), to: resolveEnd(link.to) }
  }

  const resolveSides = (namedSides: ReadonlyArray<ReadonlyArray<string>>) => {
    const sides = namedSides.map((side) => side.map(resolveEnd))
    const duplicate = sides.flat().find((end, index, allEnds) => allEnds.indexOf(end) !== index)
    if (duplicate !== undefined) throw new Error(`invalid partition: it names ${duplicate} twice`)
    // This cluster can separate a node of another cluster only from its own nodes. So if one side has such a
    // node, the other sides may list only nodes of this cluster.
    for (const [index, side] of sides.entries()) {
      const endsOnOtherSides = sides.toSpliced(index, 1).flat()
      for (const to of side.filter(isForeignNode)) {
        for (const from of endsOnOtherSides) checkIsOwnLink({ from, to })
      }
    }
    return sides
  }

  return { describeEnd, describeLink, resolveLink, resolveSides }
}

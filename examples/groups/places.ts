/** The addresses of the processes, one for each group and node. They all run on this host. */

const firstPorts = { peers: 7001, http: 7101, clients: 7201 }

export const nodeIds = ["n1", "n2", "n3"]

/** Ports count up from the first: group 0 has one for each node, group 1 has the next ones, and so on. */
export const addressOf = (kind: keyof typeof firstPorts, nodeId: string, groupIndex: number) => {
  const offset = groupIndex * nodeIds.length + nodeIds.indexOf(nodeId)
  return `127.0.0.1:${firstPorts[kind] + offset}`
}

/** The addresses at which the nodes of a group reach each other, by node id. */
export const membersOf = (groupIndex: number) =>
  Object.fromEntries(nodeIds.map((nodeId) => [nodeId, addressOf("peers", nodeId, groupIndex)]))

/** The addresses at which a client reaches the nodes of a group. */
export const endpointsOf = (groupIndex: number) =>
  nodeIds.map((nodeId) => addressOf("clients", nodeId, groupIndex))

/** The addresses of the processes, which all run on this machine. */
const firstPorts = { peers: 7001, http: 7101, clients: 7201 }

export const nodeIds = ["n1", "n2", "n3"]

export const addressOf = (kind: keyof typeof firstPorts, nodeId: string, index: number) =>
  `127.0.0.1:${firstPorts[kind] + index * nodeIds.length + nodeIds.indexOf(nodeId)}`

export const membersOf = (index: number) =>
  Object.fromEntries(nodeIds.map((nodeId) => [nodeId, addressOf("peers", nodeId, index)]))

export const endpointsOf = (index: number) => nodeIds.map((nodeId) => addressOf("clients", nodeId, index))

/**
 * The options of the recipes' nodes. `node main.ts n1 7000` runs one of three nodes on this host. They listen
 * for each other at the ports 7001 to 7003, and for clients at 7011 to 7013.
 */
export const [nodeId = "n1", basePort = "7000"] = process.argv.slice(2)

const nodeNumber = Number(nodeId.slice(1)) // 2 for "n2"
const address = (offset: number) => `127.0.0.1:${Number(basePort) + offset}`

export const nodeOptions = (recipe: string) => ({
  nodeId,
  members: { n1: address(1), n2: address(2), n3: address(3) },
  clients: address(10 + nodeNumber),
  directory: `data/${recipe}/${nodeId}`
})

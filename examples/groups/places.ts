/** Where the processes are: on this machine, or with DOMAIN in the pods of deploy/kubernetes/groups. */
import { Votes } from "./Votes.ts"

const { DOMAIN: domain, TLS: certificates } = process.env
const firstPorts = { peers: 7001, http: 7101, clients: 7201 }

export const nodeIds = ["n1", "n2", "n3"]
export const indexes = Array.from({ length: Votes.count }, (_, index) => index)

export const tls =
  certificates === undefined
    ? undefined
    : {
        certificateFile: `${certificates}/tls.crt`,
        keyFile: `${certificates}/tls.key`,
        authorityFile: `${certificates}/ca.crt`
      }

export const addressOf = (kind: keyof typeof firstPorts, nodeId: string, index: number) => {
  const node = nodeIds.indexOf(nodeId)
  const port = firstPorts[kind] + index
  return domain === undefined
    ? `127.0.0.1:${port + node * Votes.count}`
    : `votes-${node + 1}.${domain}:${port}`
}

export const membersOf = (index: number) =>
  Object.fromEntries(nodeIds.map((nodeId) => [nodeId, addressOf("peers", nodeId, index)]))

export const endpointsOf = (index: number) => nodeIds.map((nodeId) => addressOf("clients", nodeId, index))

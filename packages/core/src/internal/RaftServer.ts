/**
 * The address at which the clients of a node connect. Its peers redirect clients to it.
 *
 * `Raft.layer` takes it from the listener that it is provided with.
 */
import * as ClientService from "./server/ClientService.ts"

/** The attributes that contain the address, for a listener that `Raft.layer` does not know. */
export const attributes = (address: string): Readonly<Record<string, string>> => ({
  [ClientService.clientAttribute]: address
})

/** The address for clients in a node's attributes, if there is one. */
export const addressOf = (attributesOfNode: Readonly<Record<string, string>>): string | undefined =>
  attributesOfNode[ClientService.clientAttribute]

/** A node is made of three layers: the key-value store on Raft, a transport and storage. */
import { RaftStorage, RaftTransport } from "@effect-raft/core"
import { Kv, maxCommandBytes } from "@effect-raft/kv/Kv"
import { KvMachine } from "@effect-raft/kv/KvMachine"
import { FileStorage } from "@effect-raft/storage-file"
import { TcpTransport } from "@effect-raft/transport-tcp"
import { Layer } from "effect"

export const ids = ["n1", "n2", "n3"] as const
export type Id = (typeof ids)[number]

/** Far longer than the defaults, so that a busy laptop does not look like a failed node. */
const timeouts = { electionTimeout: "5 seconds", requestTimeout: "1 minute" } as const

/** The store on one Raft node. It still needs a `RaftTransport` and a `RaftStorage`, and works with any. */
export const layer = (nodeId: Id, members: Record<Id, string>) =>
  Layer.provideMerge(Kv.layer, KvMachine.layer({ nodeId, members, config: { ...timeouts, maxCommandBytes } }))

/** Real sockets, and a log in files that survives `kill -9`. */
export const tcpAndFiles = (listen: string, directory: string) =>
  Layer.merge(TcpTransport.layer({ listen }), FileStorage.layer({ directory }))

/**
 * The same two services in memory. Nodes that share this layer can reach each other, and each has its own
 * log.
 */
export const memory = Layer.merge(RaftTransport.layerMemory, RaftStorage.layerMemory)

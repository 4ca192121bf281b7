/** Three nodes in this process, over TCP and files. */
import type * as RaftNode from "@effect-raft/core/RaftNode"
import * as Ports from "@effect-raft/cli/cluster/Ports"
import type * as NodeRaft from "@effect-raft/node/NodeRaft"
import * as Effect from "effect/Effect"
import * as FileSystem from "effect/FileSystem"
import type * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import { join } from "node:path"

/** `clients` is a free address, which the clients of a case get as an endpoint. */
export type NodeOptions = NodeRaft.Options<never> & { readonly clients: string }

export type StartNode = (options: NodeOptions) => Effect.Effect<RaftNode.Administration, Error, Scope.Scope>

const nodeIds = ["n1", "n2", "n3"]

/** Long enough that a busy machine causes no election. The first election does not wait for it. */
const config = { electionTimeout: "30 seconds", heartbeatInterval: "200 millis" } as const

/** Starts the nodes, and returns their endpoints once the first of them is the leader. */
export const start = Effect.fnUntraced(function* (startNode: StartNode) {
  const fs = yield* FileSystem.FileSystem
  const directory = yield* fs.makeTempDirectoryScoped({ prefix: "effect-raft-cost-" })
  const portsFrom = (base: number) => Array.from({ length: 2 * nodeIds.length }, (_, at) => base + at)
  const addresses = portsFrom(yield* Ports.reserve(portsFrom)).map((port) => `127.0.0.1:${port}`)
  const members = Object.fromEntries(nodeIds.map((nodeId, at) => [nodeId, addresses[at]!]))
  const endpoints = addresses.slice(nodeIds.length)
  const nodes = yield* Effect.forEach(
    nodeIds,
    (nodeId, at) =>
      startNode({ nodeId, members, directory: join(directory, nodeId), clients: endpoints[at]!, config }),
    { concurrency: "unbounded" }
  )
  const leader = yield* Effect.raceAll(nodes.map(awaitLeadership))
  // The leader's position among the members changes the length of some searches.
  if (leader !== nodes[0]) yield* leader.transferLeadership({ to: nodeIds[0]! })
  return endpoints
})

const awaitLeadership = (node: RaftNode.Administration) =>
  node.statusChanges.pipe(
    Stream.filter(({ role }) => role === "Leader"),
    Stream.runHead,
    Effect.as(node)
  )

/**
 * The cluster on which `pnpm cost` runs a case: three real nodes in this process, which talk over TCP and
 * keep their files in a temporary directory.
 */
import type * as RaftNode from "@effect-raft/core/RaftNode"
import * as Ports from "@effect-raft/cli/cluster/Ports"
import type * as NodeRaft from "@effect-raft/node/NodeRaft"
import * as Effect from "effect/Effect"
import * as FileSystem from "effect/FileSystem"
import type * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import { join } from "node:path"

/**
 * `clients` is a free address on which the node may serve clients. `start` returns these addresses as the
 * endpoints.
 */
export type NodeOptions = NodeRaft.Options<never> & { readonly clients: string }

/** Starts one node, which runs until the scope closes. Each case supplies its own, with its state machine. */
export type StartNode = (options: NodeOptions) => Effect.Effect<RaftNode.Administration, Error, Scope.Scope>

/**
 * The node that leads in every run. The leader's index among the members changes the length of some searches,
 * so the counts would vary if any node could lead.
 */
export const leaderId = "n1"

const nodeIds = [leaderId, "n2", "n3"]

/**
 * The election timeout is so long that a busy host causes no election. The first election does not wait for
 * it.
 */
const config = { electionTimeout: "30 seconds", heartbeatInterval: "200 millis" } as const

/**
 * Starts the nodes, and returns their endpoints for clients once `leaderId` leads. The leader's endpoint is
 * the first.
 */
export const start = Effect.fnUntraced(function* (startNode: StartNode) {
  const fs = yield* FileSystem.FileSystem
  const directory = yield* fs.makeTempDirectoryScoped({ prefix: "effect-raft-cost-" })

  // Each node needs two ports. The first half of the addresses is for peers, and the second half for clients.
  const portsFrom = (base: number) => Array.from({ length: 2 * nodeIds.length }, (_, index) => base + index)
  const basePort = yield* Ports.reserve(portsFrom)
  const addresses = portsFrom(basePort).map((port) => `127.0.0.1:${port}`)
  const members = Object.fromEntries(nodeIds.map((nodeId, index) => [nodeId, addresses[index]!]))
  const endpoints = addresses.slice(nodeIds.length)

  const nodes = yield* Effect.forEach(
    nodeIds,
    (nodeId, index) =>
      startNode({ nodeId, members, directory: join(directory, nodeId), clients: endpoints[index]!, config }),
    { concurrency: "unbounded" }
  )
  const leader = yield* Effect.raceAll(nodes.map(awaitLeadership))
  if (leader !== nodes[0]) yield* leader.transferLeadership({ to: leaderId })
  return endpoints
})

const awaitLeadership = (node: RaftNode.Administration) =>
  node.statusChanges.pipe(
    Stream.filter(({ role }) => role === "Leader"),
    Stream.runHead,
    Effect.as(node)
  )

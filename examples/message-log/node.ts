/**
 * One of three processes: `node node.ts n1 DIRECTORY`. Each partition is a Raft group, and all of them share
 * one port.
 */
import { createServer } from "node:http"
import { OnDiskRaft } from "@effect-raft/core"
import { Autopilot } from "@effect-raft/node"
import { FileStorage } from "@effect-raft/storage-file"
import { TcpTransport } from "@effect-raft/transport-tcp"
import * as NodeHttpServer from "@effect/platform-node/NodeHttpServer"
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import { Context, Effect, Layer, Record, Schema } from "effect"
import { HttpRouter } from "effect/http"
import { HttpApiBuilder } from "effect/http-api"
import { api, httpPorts, members, NodeId, PartitionName, Unavailable } from "./Api.ts"
import { layerLevel } from "./Database.ts"
import * as Log from "./Log.ts"
import * as Partition from "./Partition.ts"

const nodeId = Schema.decodeUnknownSync(NodeId)(process.argv[2])
const directory = `${process.argv[3] ?? "data"}/${nodeId}`

/** Starts this node's member of one partition's Raft group, which runs until the Scope closes. */
const openPartition = Effect.fnUntraced(function* (groupId: string) {
  const context = yield* Layer.merge(Log.layer, Autopilot.layer(OnDiskRaft.OnDiskRaft)).pipe(
    Layer.provideMerge(OnDiskRaft.layer({ nodeId, members, groupId })),
    Layer.provide([Partition.layer, FileStorage.layer({ directory: `${directory}/${groupId}/raft` })]),
    Layer.provide(layerLevel(`${directory}/${groupId}/level`)),
    // Without this, Effect would build `Partition.layer` and `Log.layer` only once, for all groups.
    Layer.fresh,
    Layer.build
  )
  return { ...Context.get(context, Log.Log), raft: Context.get(context, OnDiskRaft.OnDiskRaft) }
})

const main = Effect.gen(function* () {
  const partitions = yield* Effect.all(
    Record.fromIterableWith(PartitionName.literals, (name) => [name, openPartition(name)])
  )

  const unavailable = ({ message }: Error) => new Unavailable({ message })
  const handlers = HttpApiBuilder.group(api, "log", (group) =>
    group.handleAll({
      publish: ({ params, payload }) =>
        Effect.mapError(partitions[params.partition]!.publish(payload), unavailable),
      consume: ({ params, query }) =>
        Effect.mapError(partitions[params.partition]!.consume(query.from), unavailable),
      status: ({ params }) =>
        Effect.map(partitions[params.partition]!.raft.status, ({ health, leader }) => ({
          leader,
          health: health.state
        }))
    })
  )
  const routes = Layer.provide(HttpApiBuilder.layer(api), handlers)
  // Ignore offers of another protocol, such as the `h2c` of Java's client. Effect would close the connection
  // after each such request.
  const makeServer = () => createServer({ shouldUpgradeCallback: () => false })
  yield* HttpRouter.serve(routes, { disableLogger: true }).pipe(
    Layer.provide(NodeHttpServer.layer(makeServer, { host: "127.0.0.1", port: httpPorts[nodeId] })),
    Layer.build
  )

  // If a group fails, for example because of its disk, the process exits, so that it can be restarted.
  return yield* Effect.raceAllFirst(Object.values(partitions).map(({ raft }) => raft.failure))
})

const sharedTransport = TcpTransport.layer({ listen: members[nodeId] })
NodeRuntime.runMain(main.pipe(Effect.scoped, Effect.provide(sharedTransport)))

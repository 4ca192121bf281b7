/** Where a runner of Effect's cluster listens, and where the cluster keeps its messages and locks. */
import { RaftCluster } from "@effect-raft/cluster"
import * as NodeClusterSocket from "@effect/platform-node/NodeClusterSocket"
import * as PgClient from "@effect/sql-pg/PgClient"
import * as ClusterWorkflowEngine from "effect/cluster/ClusterWorkflowEngine"
import * as RunnerAddress from "effect/cluster/RunnerAddress"
import type { Sharding } from "effect/cluster/Sharding"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import type { WorkflowEngine } from "effect/workflow/WorkflowEngine"

const Storage = Schema.Union([
  /** Each runner is a node too. */
  Schema.TaggedStruct("Raft", {
    nodeId: Schema.String,
    members: Schema.Record(Schema.String, Schema.String),
    clients: Schema.String,
    directory: Schema.String
  }),
  Schema.TaggedStruct("Postgres", { port: Schema.Int })
])

export const RunnerSpec = Schema.Struct({ port: Schema.Int, storage: Storage })
export type RunnerSpec = typeof RunnerSpec.Type

export const SpecLine = Schema.fromJsonString(RunnerSpec)

export const postgresUser = "bench"

const postgres = (port: number) =>
  PgClient.layer({ host: "127.0.0.1", port, username: postgresUser, database: "postgres" })

/** A runner, with the defaults of Effect. */
export const runner = ({ port, storage }: RunnerSpec): Layer.Layer<Sharding | WorkflowEngine, Error> => {
  const shardingConfig = { runnerAddress: Option.some(RunnerAddress.make("127.0.0.1", port)) }
  if (storage._tag === "Postgres") {
    return ClusterWorkflowEngine.layer.pipe(
      Layer.provideMerge(NodeClusterSocket.layer({ shardingConfig })),
      Layer.provide(postgres(storage.port))
    )
  }
  const { _tag, ...node } = storage
  return RaftCluster.layer({ ...node, runner: `127.0.0.1:${port}` })
}

const clientConfig = { runnerAddress: Option.none() }

/** Asks runners that use a Postgres server. */
export const postgresClient = (port: number): Layer.Layer<Sharding | WorkflowEngine, Error> =>
  ClusterWorkflowEngine.layer.pipe(
    Layer.provideMerge(NodeClusterSocket.layer({ clientOnly: true, shardingConfig: clientConfig })),
    Layer.provide(postgres(port))
  )

/** Asks runners that are nodes. */
export const raftClient = (endpoints: ReadonlyArray<string>): Layer.Layer<Sharding | WorkflowEngine, Error> =>
  RaftCluster.layerClient({ endpoints, runner: false })

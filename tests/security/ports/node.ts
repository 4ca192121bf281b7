/**
 * A process with every feature. Arguments: the node's options as JSON, and the addresses of the runner and
 * the etcd API.
 */
import * as Archive from "@effect-raft/archive/Archive"
import { ClusterMachine, RaftRunner } from "@effect-raft/workflows"
import { EtcdServer } from "@effect-raft/etcd"
import { Kv } from "@effect-raft/kv/Kv"
import * as KvHttp from "@effect-raft/kv/KvHttp"
import { KvMachine } from "@effect-raft/kv/KvMachine"
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import { Console, Effect, Layer } from "effect"
import { App } from "../../../examples/shop/src/App.ts"
import { Shop } from "../../../examples/shop/src/Shop.ts"
import { Vault } from "./Runner.ts"

const [json = "", runner = "", etcd = ""] = process.argv.slice(2)
const options = JSON.parse(json) as NodeRaft.Options & { readonly http: string }
const { directory, tls } = options
const archive = Archive.make({ url: `file:${directory}-archive` })

const app = Layer.effectDiscard(Console.log("all started")).pipe(
  Layer.provide([
    App,
    KvHttp.layer,
    EtcdServer.layer({ listen: etcd, tls }),
    Vault.toLayer({ Open: () => Effect.succeed("gold") })
  ]),
  Layer.provide([Kv.layer, RaftRunner.layer({ runner, tls, fastFailover: true })]),
  Layer.provideMerge(
    NodeRaft.layer([Shop, KvMachine, ClusterMachine], { ...options, archive, autopilot: true })
  )
)
NodeRuntime.runMain(NodeRaft.launch(app))

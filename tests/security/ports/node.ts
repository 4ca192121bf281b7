/**
 * The program that `ports.process.test.ts` starts, to check every port that a process can open. It runs a
 * node with every feature: the example shop, the key-value store with its HTTP and etcd APIs, a workflow
 * runner, the archive and the autopilot. It prints "all started" when all of them are running.
 *
 * Usage: `PORT=<web port> node node.ts <the node's options as JSON> <runner's address> <etcd API's address>`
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

const [optionsJson = "", runnerAddress = "", etcdAddress = ""] = process.argv.slice(2)
const options = JSON.parse(optionsJson) as NodeRaft.Options & { readonly http: string }
const { directory, tls } = options
const archive = Archive.make({ url: `file:${directory}-archive` })

// A layer is built after those that it is provided with, so the message comes last.
const app = Layer.effectDiscard(Console.log("all started")).pipe(
  Layer.provide([
    App,
    KvHttp.layer,
    EtcdServer.layer({ listen: etcdAddress, tls }),
    Vault.toLayer({ Open: () => Effect.succeed("gold") })
  ]),
  Layer.provide([Kv.layer, RaftRunner.layer({ runner: runnerAddress, tls, fastFailover: true })]),
  Layer.provideMerge(
    NodeRaft.layer([Shop, KvMachine, ClusterMachine], { ...options, archive, autopilot: true })
  )
)
NodeRuntime.runMain(NodeRaft.launch(app))

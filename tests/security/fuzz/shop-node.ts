/**
 * The program that `hostile-values.e2e.test.ts` and `requests-web.hunt.ts` start as a node. It runs the
 * example shop, which `effect-raft init` generates, and also the state machine `Profiles`. Each of the two
 * has a web port of its own.
 *
 * Usage: `PORT=<the shop's port> node shop-node.ts <the node's options as JSON> <the port of Profiles>`
 */
import * as Caller from "@effect-raft/core/Caller"
import * as MachineWeb from "@effect-raft/web/MachineWeb"
import * as Effect from "effect/Effect"
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import * as NodeHttpServer from "@effect/platform-node/NodeHttpServer"
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import * as Layer from "effect/Layer"
import * as HttpRouter from "effect/http/HttpRouter"
import * as HttpApiBuilder from "effect/http-api/HttpApiBuilder"
import { createServer } from "node:http"
import { App } from "../../../examples/shop/src/App.ts"
import { Shop } from "../../../examples/shop/src/Shop.ts"
import { Api, contract, Profiles } from "./Profiles.ts"

const [optionsJson, profilesPort] = process.argv.slice(2)

// `Profiles` has no login, so every caller is an anonymous visitor.
const routes = Layer.provide(
  HttpApiBuilder.layer(Api),
  MachineWeb.layerGroup(Api, "profiles", contract, Profiles, {
    caller: () => Effect.succeed(Caller.web(null))
  })
)
const server = NodeHttpServer.layer(createServer, { host: "127.0.0.1", port: Number(profilesPort) })
// Without `Layer.fresh`, this server would share its router with the shop's.
const ProfilesWeb = Layer.fresh(Layer.provide(HttpRouter.serve(routes, { disableLogger: true }), server))

const node = NodeRaft.layer([Shop, Profiles], JSON.parse(optionsJson!) as NodeRaft.Options)
NodeRuntime.runMain(NodeRaft.launch(Layer.provideMerge(Layer.merge(App, ProfilesWeb), node)))

/**
 * `npm run dev`: a single node. It keeps its data across restarts, but starts empty if your edited code no
 * longer fits that data.
 */
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import { App } from "./App.ts"
import { Shop } from "./Shop.ts"
import { Telemetry } from "./Telemetry.ts"

const node = NodeRaft.layerDev(Shop, { http: `127.0.0.1:${process.env["DASHBOARD_PORT"] ?? 7101}` })
NodeRaft.launch(Layer.provideMerge(App, node)).pipe(Effect.provide(Telemetry), NodeRuntime.runMain)

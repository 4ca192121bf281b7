/**
 * One node of a cluster. `npm run cluster` starts three, and gives each its options as JSON in RAFT_OPTIONS.
 */
import * as Archive from "@effect-raft/archive/Archive"
import * as NodeLog from "@effect-raft/node/NodeLog"
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import * as Config from "effect/Config"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import { App } from "./App.ts"
import { Shop } from "./Shop.ts"
import { Telemetry } from "./Telemetry.ts"

// These are defaults. RAFT_OPTIONS overrides them key by key.
const options = NodeRaft.optionsFromEnv({
  http: "127.0.0.1:7101",
  // A node that has lost its directory becomes a voter again by itself.
  autopilot: true,
  // A command may take half of the election timeout. A leader that crashes is replaced sooner, because its
  // connections close. A call must outlast an election.
  config: { electionTimeout: "2 seconds", requestTimeout: "6 seconds" }
})

// After the loss of all data, the nodes wait and log the value for RESTORE.
const archive = Config.all({
  url: Config.String("ARCHIVE").pipe(Config.withDefault(undefined)),
  retention: Config.Duration("ARCHIVE_RETENTION").pipe(Config.withDefault(undefined)),
  restore: Config.String("RESTORE").pipe(Config.withDefault(undefined))
}).pipe(
  // With RESTORE alone, the node fails for lack of a URL, and does not create an empty cluster.
  Config.map(({ url, ...rest }) =>
    (url ?? rest.restore) === undefined ? undefined : Archive.make({ url: url ?? "", ...rest })
  )
)

const node = NodeRaft.layerConfig(
  Shop,
  Config.map(Config.all({ options, archive }), ({ archive, options }) => ({ ...options, archive }))
)

// `NodeLog` writes lines of logfmt to standard error. A `Logger` that you provide to the layers takes its
// place.
NodeRaft.launch(Layer.provideMerge(App, node)).pipe(
  NodeLog.provide,
  Effect.provide(Telemetry),
  NodeRuntime.runMain
)

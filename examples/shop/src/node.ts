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
  // A SQL command may run for half of `electionTimeout`, so this gives it one second. If the leader's process
  // crashes, the others don't wait that long, because they see its connections close.
  // `requestTimeout` is longer than an election, so that a call can wait for the next leader.
  config: { electionTimeout: "2 seconds", requestTimeout: "6 seconds" }
})

// If ARCHIVE is set, all writes are archived at that URL. If the cluster then loses all its data, the nodes
// wait, and log the value that you must give RESTORE to get the data back.
const archive = Config.all({
  url: Config.String("ARCHIVE").pipe(Config.withDefault(undefined)),
  retention: Config.Duration("ARCHIVE_RETENTION").pipe(Config.withDefault(undefined)),
  restore: Config.String("RESTORE").pipe(Config.withDefault(undefined))
}).pipe(
  Config.map(({ url, retention, restore }) => {
    if (url === undefined && restore === undefined) return undefined
    // If only RESTORE is set, the empty URL makes the node fail. Otherwise it would create an empty cluster.
    return Archive.make({ url: url ?? "", retention, restore })
  })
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

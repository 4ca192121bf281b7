/** One node of a cluster. `npm run cluster` starts three, and gives each its options as JSON in RAFT_OPTIONS. */
import * as Archive from "@effect-raft/archive/Archive"
import * as Autopilot from "@effect-raft/node/Autopilot"
import * as NodeLog from "@effect-raft/node/NodeLog"
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import * as Config from "effect/Config"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Schema from "effect/Schema"
import * as SchemaIssue from "effect/SchemaIssue"
import { App } from "./App.ts"
import { Shop } from "./Shop.ts"

/** JSON cannot hold a layer, so it has the options of `Autopilot.layerKubernetes` in place of a source of members. */
interface Options extends Omit<NodeRaft.Options<string>, "autopilot"> {
  readonly http: string
  readonly autopilot?: false | (Autopilot.Options & { readonly kubernetes?: Autopilot.KubernetesOptions })
}

const toAutopilot = ({ kubernetes, ...rest }: Exclude<Options["autopilot"], false> = {}) => ({
  ...rest,
  source: kubernetes && Autopilot.layerKubernetes(kubernetes)
})

// The node validates its options. The parser's error has the line of a missing comma.
const options = Config.mapEffect(Config.String("RAFT_OPTIONS").pipe(Config.withDefault("")), (text) =>
  Effect.try({
    try: () => JSON.parse(text) as Options,
    catch: (error) => {
      const message = `Set RAFT_OPTIONS to the node's options as JSON, as in deploy.md (${String(error)})`
      return new Config.ConfigError(new Schema.SchemaError(new SchemaIssue.InvalidValue({ message })))
    }
  })
)

// A command may take half of the election timeout. A leader that crashes is replaced sooner, because its connections close.
// A call must outlast an election.
const timeouts = { electionTimeout: "2 seconds", requestTimeout: "6 seconds" } as const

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
  Config.map(Config.all({ json: options, archive }), ({ archive, json }) => ({
    ...json,
    archive,
    // A node that has lost its directory becomes a voter again by itself.
    autopilot: json.autopilot !== false && toAutopilot(json.autopilot),
    config: { ...timeouts, ...json.config }
  }))
)

// `NodeLog` writes lines of logfmt to standard error. A `Logger` that you provide to the layers takes its place.
NodeRaft.launch(Layer.provideMerge(App, node)).pipe(NodeLog.provide, NodeRuntime.runMain)

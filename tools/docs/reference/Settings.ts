/** Every option that a user can set, from its docstring. */
import { raftSettings } from "../../../packages/core/src/internal/raft/model/ResolvedConfig.ts"
import { fieldsOf } from "./Source.ts"
import { code, table } from "./Table.ts"

/** `start` is as in `fieldsOf`. */
type Source = readonly [file: string, start: string]
type Group = readonly [title: string, what: string, ...Array<Source>]

const definition = "core/src/internal/machines/definition/Definition.ts"
const nodeOptions = "core/src/internal/raft/layer/NodeOptions.ts"
const http = "node/src/internal/http/Settings.ts"

/** A setting in milliseconds is a duration in the public options, whose name has no unit. */
const listOptions = (settings: object): string =>
  new Intl.ListFormat("en-GB").format(
    Object.keys(settings)
      .map((name) => code(name.replace(/Millis$/, "")))
      .toSorted()
  )

const method: ReadonlyArray<Source> = [
  [definition, "Payloads"],
  [definition, "Successes"],
  [definition, "Errors"]
]

const nodes: ReadonlyArray<Group> = [
  [
    "Node",
    "The options of `NodeRaft.layer`. `NodeRaft.layerDev` takes only `directory`, `http`, `clients` and `config`, all optional",
    [nodeOptions, "Options"],
    ["core/src/RaftNode.ts", "Options"],
    ["node/src/internal/Options.ts", "Options"],
    [http, "Security"]
  ],
  [
    "Node without state machines",
    `The options of \`Raft.layer\`. Its \`config\` takes ${listOptions(raftSettings)}. ` +
      "`NodeRaft.layerService` also takes `autopilot`, `directory`, `listen`, `http`, `tls`, `insecure` and `mapTransport` from the table above",
    [nodeOptions, "Options"]
  ],
  [
    "Node with a storage engine of your own",
    "`OnDiskRaft.layer` and `NodeRaft.layerOnDisk` take the options of a node without state machines, and in `config` also `snapshotEveryEntries` and `snapshotEveryBytes`",
    ["core/src/internal/raft/layer/OnDiskService.ts", "Options"]
  ],
  [
    "Timeouts, backpressure and snapshots",
    "A node's option `config`",
    ["core/src/RaftConfig.ts", "RaftConfig"]
  ],
  [
    "Autopilot",
    "A node's option `autopilot`, and the options of `Autopilot.layer`",
    ["node/src/internal/autopilot/AutopilotServices.ts", "Options"]
  ],
  [
    "Members from Kubernetes",
    "The options of `Autopilot.layerKubernetes`",
    ["node/src/internal/autopilot/AutopilotServices.ts", "KubernetesOptions"]
  ],
  ["HTTP server", "A node's option `http`", [http, "Options"]],
  [
    "Server for native clients",
    "A node's option `clients`, and the options of `TcpClientServer.layer`. On a node, `tls` and `insecure` are the node's own",
    ["transport-tcp/src/internal/clients/ClientServerOptions.ts", "Options"]
  ],
  [
    "TLS files",
    "The option `tls` of a node, a client or a transport",
    ["transport-tcp/src/internal/tls/CredentialFiles.ts", "TlsFiles"]
  ],
  [
    "Client",
    "The options of `NodeRaft.layerClient`",
    ["core/src/RaftConfig.ts", "ClientOptions"],
    ["node/src/internal/Options.ts", "ClientOptions"],
    [http, "Security"]
  ],
  [
    "Client of several groups",
    "A client in `Groups` takes the options of a client, except `groupId` and `clusterId`, with different `endpoints`",
    ["core/src/Groups.ts", "ClientOptions"]
  ],
  ["Admin client", "The options of `Admin.make`", ["node/src/Admin.ts", "Options"]]
]

const machines: ReadonlyArray<Group> = [
  [
    "SQL machine",
    "The definition that `SqlMachine.Service` takes",
    ["sqlite/src/SqlMachine.ts", "definition: {"]
  ],
  [
    "In-memory state machine",
    "The definition that `StateMachine.Service` takes",
    [definition, ": {"],
    ["core/src/StateMachine.ts", "definition: {"],
    [definition, "Migration"]
  ],
  ["Access to a machine", "A machine's option `allow`", [definition, "MachineAllow"]],
  ["Command", "An entry in a machine's `commands`", ...method, [definition, "Appliers"]],
  ["Query", "An entry in a machine's `queries`", ...method, [definition, "Readers"]],
  [
    "Stream",
    "An entry in a machine's `streams`",
    [definition, "Payloads"],
    [definition, "Successes"],
    [definition, "Openers"]
  ],
  [
    "Feature",
    "The last argument of `SqlMachine.implement` and `StateMachine.implement`. The latter also needs the machine's `state`",
    ["core/src/internal/machines/definition/Feature.ts", "Options"]
  ],
  ["Calling a command", "The argument after a command's payload", [definition, "CommandOptions"]],
  ["Calling a query", "The argument after a query's payload", [definition, "QueryOptions"]],
  ["Calling a stream", "The argument after a stream's payload", [definition, "StreamOptions"]]
]

const jobs: ReadonlyArray<Group> = [
  [
    "Job",
    "An entry in a machine's `jobs`",
    [definition, "Payloads"],
    ["core/src/internal/machines/definition/JobPolicy.ts", "JobOptions"]
  ],
  [
    "Running jobs",
    "The last argument of a machine's `layerJobs`",
    ["core/src/internal/service/layers/MachineLayers.ts", "JobsOptions"]
  ],
  [
    "Scheduling a timer or a job",
    "The last argument of `meta.schedule`",
    ["core/src/internal/machines/model/ApplyMeta.ts", "ScheduleOptions"]
  ],
  [
    "Cron",
    "An entry in a machine's `crons`. It also has the `payload` of its command or job",
    [definition, "CronOf"]
  ]
]

const web: ReadonlyArray<Group> = [
  ["A machine on the web", "The options of the layers in `MachineWeb`", ["web/src/MachineWeb.ts", "Options"]],
  ["Limits for web callers", "The option `limits` of `MachineWeb`", ["web/src/MachineWeb.ts", "Limits"]],
  ["Web server", "The options of `WebServer.layer`", ["web/src/WebServer.ts", "Options"]],
  [
    "Limits of the web server",
    "The option `limits` of `WebServer.layer`",
    ["web/src/WebServer.ts", "readonly limits?:"]
  ],
  ["Static files", "The options of `StaticFiles`", ["web/src/StaticFiles.ts", "Options"]],
  ["Atoms in a page", "The options of `MachineAtoms`", ["web/src/MachineAtoms.ts", "Options"]],
  ["Lists in a page", "The options of `list`", ["web/src/MachineAtoms.ts", "ListOptions"]]
]

const backups: ReadonlyArray<Group> = [
  [
    "Archive",
    "The options of `Archive.make`",
    ["archive/src/internal/archiver/Layer.ts", "Options"],
    ["archive/src/internal/archiver/Archiver.ts", "Settings"]
  ],
  [
    "Export from an archive",
    "The options of `Archive.export`",
    ["archive/src/internal/reading/Reader.ts", "ReadOptions"],
    ["archive/src/internal/reading/Export.ts", "ExportOptions"]
  ],
  [
    "Import of a SQLite file",
    "The options of `SqlBackup.fromFile`",
    ["sqlite/src/SqlBackup.ts", "options: {"]
  ]
]

const ports: ReadonlyArray<Group> = [
  [
    "TCP transport between nodes",
    "The options of `TcpTransport.layer`, for a node that you compose from layers",
    ["transport-tcp/src/TcpTransport.ts", "Options"]
  ],
  [
    "TCP transport of a client",
    "The options of `TcpClientTransport.layer`",
    ["transport-tcp/src/TcpClientTransport.ts", "Options"]
  ],
  ["File storage", "The options of `FileStorage.layer`", ["storage-file/src/FileStorage.ts", "Options"]]
]

const services: ReadonlyArray<Group> = [
  ["Key-value store", "The options of the store in `Kv`", ["kv/src/Kv.ts", "Options"]],
  ["Lock", "The options of the functions in `Lock`", ["kv/src/Lock.ts", "Options"]],
  ["etcd server", "The options of `EtcdServer`", ["etcd/src/EtcdServer.ts", "Options"]],
  ["etcd client", "The options of `EtcdClient`", ["etcd/src/EtcdClient.ts", "Options"]],
  ["Import from etcd", "The options of `EtcdImport`", ["etcd/src/EtcdImport.ts", "Options"]],
  [
    "Effect's cluster",
    "The options of `RaftRunner`",
    ["workflows/src/RaftRunner.ts", "Options"],
    ["workflows/src/internal/storage/RaftMessageStorage.ts", "Options"]
  ],
  [
    "Listing workflows",
    "The options with which `RaftWorkflows` lists executions",
    ["workflows/src/RaftWorkflows.ts", "ListOptions"]
  ]
]

const tests: ReadonlyArray<Group> = [
  [
    "Test cluster",
    "The options of `RaftTest.make`",
    ["testing/src/internal/cluster/ClusterControl.ts", "ClusterOptions"],
    ["testing/src/RaftTest.ts", "Options"]
  ],
  [
    "Test cluster of a service on Raft",
    "The options of `RaftTest.makeService`. `makeOnDisk` takes them too, except for `compareSnapshots`, and its `config` is that of `OnDiskRaft`",
    ["testing/src/internal/cluster/ClusterControl.ts", "ClusterOptions"],
    ["testing/src/RaftTest.ts", "ServiceOptions"],
    ["testing/src/internal/cluster/ServiceCluster.ts", "ServiceChecks"]
  ],
  [
    "Simulation",
    "The options of `RaftTest.simulate`",
    ["testing/src/internal/simulation/Simulate.ts", "RunOptions"],
    ["testing/src/internal/simulation/Simulate.ts", "SimulateOptions"]
  ],
  [
    "Simulation of a service on Raft",
    "The options of `RaftTest.simulateService`. It also takes `duration`, `disks`, `trace`, `seed` and `runs`, as `simulate` does. `simulateOnDisk` takes the same options, except for `compareSnapshots`, and its `config` is that of `OnDiskRaft`",
    ["testing/src/internal/cluster/ServiceCluster.ts", "ServiceChecks"],
    ["testing/src/internal/simulation/SimulateService.ts", "SimulateServiceOptions"]
  ]
]

export const groups = [...nodes, ...machines, ...jobs, ...web, ...backups, ...ports, ...services, ...tests]

const prefix = "Default: "

const rowOf = ({
  isRequired,
  name,
  sentences
}: ReturnType<typeof fieldsOf>[number]): ReadonlyArray<string> => {
  // A further default is for the case with which the sentence before it begins.
  const defaults = sentences
    .flatMap((text, at) => (text.startsWith(prefix) ? [{ text, before: sentences[at - 1] ?? "" }] : []))
    .map(({ before, text }, at) => {
      const value = text.slice(prefix.length, -1)
      return at === 0 ? value : `${before.split(",")[0]!.toLowerCase()} ${value}`
    })
  return [
    code(name),
    isRequired ? "required" : defaults.join("; "),
    sentences.filter((text) => !text.startsWith(prefix)).join(" ")
  ]
}

const linkTo = (title: string): string =>
  `[${title}](#${title.toLowerCase().replaceAll(",", "").replaceAll(" ", "-")})`

export const settings = (): string => {
  /**
   * The section in which each row first appears. Later sections link to it instead of repeating its meaning.
   */
  const firstSections = new Map<string, string>()
  return groups
    .map(([title, what, ...sources]) => {
      // As in TypeScript, a later interface replaces the field of an earlier one.
      const fields = new Map(
        sources.flatMap((source) => fieldsOf(...source)).map((field) => [field.name, field])
      )
      const rows = Array.from(fields.values(), rowOf).map((row) => {
        const first = firstSections.get(row.join())
        if (first !== undefined) return [...row.slice(0, -1), `See ${linkTo(first)}.`]
        firstSections.set(row.join(), title)
        return row
      })
      const link = `[Source](../../packages/${sources[0]![0]})`
      return `## ${title}\n\n${what}. ${link}.\n\n${table(["option", "default", "meaning"], rows)}`
    })
    .join("\n\n")
}

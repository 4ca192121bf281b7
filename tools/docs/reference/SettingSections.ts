/**
 * The chapters and sections of docs/reference/settings.md, which `Settings.ts` formats. There is one section
 * for each kind of options object. It names the types in the packages' sources that declare those options.
 */
import { raftSettings } from "../../../packages/core/src/internal/raft/model/ResolvedConfig.ts"
import { listNames } from "./Markdown.ts"

/**
 * Where a type of options is declared. `file` is relative to `packages`. `start` is the type's name, or, for
 * an anonymous type such as `definition: {`, the whole line on which it begins.
 */
type Source = readonly [file: string, start: string]

export interface Section {
  readonly title: string
  /** The text above the options, without its final period. It says where a user passes these options. */
  readonly intro: string
  /** The types whose fields are the options. The section links to the file of the first one. */
  readonly sources: ReadonlyArray<Source>
  /** Whether operators write these options as JSON, where no editor shows them the docstrings. */
  readonly isSetAsJson?: boolean
  /** For each option that its type requires only in some cases, the words that follow "required". */
  readonly requiredWhen?: Readonly<Record<string, string>>
}

const definitionFile = "core/src/internal/machines/definition/Definition.ts"
const nodeOptionsFile = "core/src/internal/raft/layer/NodeOptions.ts"
const httpFile = "node/src/internal/http/Settings.ts"

/**
 * Lists the keys of internal settings under their public names, as in "`a`, `b` and `c`". A setting such as
 * `electionTimeoutMillis` is a duration in the public options, so its public name has no unit.
 */
const listOptions = (settings: object): string => {
  const publicNames = Object.keys(settings).map((name) => name.replace(/Millis$/, ""))
  return listNames(publicNames.toSorted())
}

/** The Schemas that both a command and a query declare. */
const methodSchemas: ReadonlyArray<Source> = [
  [definitionFile, "Payloads"],
  [definitionFile, "Successes"],
  [definitionFile, "Errors"]
]

const nodes: ReadonlyArray<Section> = [
  {
    title: "Node",
    isSetAsJson: true,
    intro:
      "The options of `NodeRaft.layer`. `NodeRaft.layerDev` takes only `directory`, `http`, `clients` and `config`, all optional",
    sources: [
      [nodeOptionsFile, "Options"],
      ["core/src/RaftNode.ts", "Options"],
      ["node/src/internal/Options.ts", "Options"],
      [httpFile, "Security"]
    ]
  },
  {
    title: "Node without state machines",
    intro:
      `The options of \`Raft.layer\`. Its \`config\` takes ${listOptions(raftSettings)}. ` +
      "`NodeRaft.layerService` also takes `autopilot`, `directory`, `listen`, `http`, `tls`, `insecure` and `mapTransport` from [Node](#node)",
    sources: [[nodeOptionsFile, "Options"]]
  },
  {
    title: "Node with a storage engine of your own",
    intro:
      "`OnDiskRaft.layer` and `NodeRaft.layerOnDisk` take the options of a node without state machines, and in `config` also `snapshotEveryEntries` and `snapshotEveryBytes`",
    sources: [["core/src/internal/raft/layer/OnDiskService.ts", "Options"]]
  },
  {
    title: "Timeouts, backpressure and snapshots",
    isSetAsJson: true,
    intro: "A node's option `config`",
    sources: [["core/src/RaftConfig.ts", "RaftConfig"]]
  },
  {
    title: "Autopilot",
    isSetAsJson: true,
    intro: "A node's option `autopilot`, and the options of `Autopilot.layer`",
    sources: [["node/src/internal/autopilot/AutopilotServices.ts", "Options"]]
  },
  {
    title: "Members from Kubernetes",
    intro: "The options of `Autopilot.layerKubernetes`",
    sources: [["node/src/internal/autopilot/AutopilotServices.ts", "KubernetesOptions"]]
  },
  {
    title: "HTTP server",
    isSetAsJson: true,
    intro: "A node's option `http`",
    sources: [[httpFile, "Options"]]
  },
  {
    title: "Server for native clients",
    isSetAsJson: true,
    intro:
      "A node's option `clients`, and the options of `TcpClientServer.layer`. On a node, `tls` and `insecure` are the node's own",
    sources: [["transport-tcp/src/internal/clients/ClientServerOptions.ts", "Options"]]
  },
  {
    title: "TLS files",
    isSetAsJson: true,
    intro: "The option `tls` of a node, a client or a transport",
    sources: [["transport-tcp/src/internal/tls/CredentialFiles.ts", "TlsFiles"]]
  },
  {
    title: "Client",
    intro: "The options of `NodeRaft.layerClient`",
    sources: [
      ["core/src/RaftConfig.ts", "ClientOptions"],
      ["node/src/internal/Options.ts", "ClientOptions"],
      [httpFile, "Security"]
    ]
  },
  {
    title: "Client of several groups",
    intro:
      "A client in `Groups` takes the options of a client, except `groupId` and `clusterId`, with different `endpoints`",
    sources: [["core/src/Groups.ts", "ClientOptions"]]
  },
  {
    title: "Admin client",
    intro: "The options of `Admin.make`",
    sources: [["node/src/Admin.ts", "Options"]]
  }
]

const machines: ReadonlyArray<Section> = [
  {
    title: "SQL machine",
    intro: "The definition that `SqlMachine.Service` takes",
    sources: [
      ["sqlite/src/SqlMachine.ts", "definition: {"],
      [definitionFile, "Traits"]
    ]
  },
  {
    title: "In-memory state machine",
    intro: "The definition that `StateMachine.Service` takes",
    sources: [
      [definitionFile, ": {"],
      ["core/src/StateMachine.ts", "definition: {"],
      [definitionFile, "Migration"],
      [definitionFile, "Traits"]
    ],
    requiredWhen: { initial: "in the first version", migrate: "with a new `state`" }
  },
  {
    title: "Access to a machine",
    intro: "A machine's option `allow`",
    sources: [[definitionFile, "MachineAllow"]]
  },
  {
    title: "Command",
    intro: "An entry in a machine's `commands`",
    sources: [...methodSchemas, [definitionFile, "Appliers"]]
  },
  {
    title: "Query",
    intro: "An entry in a machine's `queries`",
    sources: [...methodSchemas, [definitionFile, "Readers"]]
  },
  {
    title: "Stream",
    intro: "An entry in a machine's `streams`",
    sources: [
      [definitionFile, "Payloads"],
      [definitionFile, "Successes"],
      [definitionFile, "Openers"]
    ]
  },
  {
    title: "Feature",
    intro:
      "The last argument of `SqlMachine.implement` and `StateMachine.implement`. The latter also needs the machine's `state`",
    sources: [["core/src/internal/machines/definition/FeatureTypes.ts", "Options"]]
  },
  {
    title: "Calling a command",
    intro: "The argument after a command's payload",
    sources: [[definitionFile, "CommandOptions"]]
  },
  {
    title: "Calling a query",
    intro: "The argument after a query's payload",
    sources: [[definitionFile, "QueryOptions"]]
  },
  {
    title: "Calling a stream",
    intro: "The argument after a stream's payload",
    sources: [[definitionFile, "StreamOptions"]]
  }
]

const jobs: ReadonlyArray<Section> = [
  {
    title: "Job",
    intro: "An entry in a machine's `jobs`",
    sources: [
      [definitionFile, "Payloads"],
      ["core/src/internal/machines/definition/JobPolicy.ts", "JobOptions"]
    ]
  },
  {
    title: "The leader's task",
    intro: "The last argument of `Leadership.layer` and `Leadership.run`",
    sources: [["core/src/Leadership.ts", "Options"]]
  },
  {
    title: "Running jobs",
    intro: "The last argument of a machine's `layerJobs`",
    sources: [["core/src/internal/service/layers/JobsOptions.ts", "JobsOptions"]]
  },
  {
    title: "Scheduling a timer or a job",
    intro: "The last argument of `meta.schedule`",
    sources: [["core/src/internal/machines/model/ApplyMeta.ts", "ScheduleOptions"]]
  },
  {
    title: "Cron",
    intro: "An entry in a machine's `crons`. It also has the `payload` of its command or job",
    sources: [[definitionFile, "CronOf"]]
  }
]

const web: ReadonlyArray<Section> = [
  {
    title: "A machine on the web",
    intro: "The options of the layers in `MachineWeb`",
    sources: [["web/src/MachineWeb.ts", "Options"]]
  },
  {
    title: "Limits for web callers",
    intro: "The option `limits` of `MachineWeb`",
    sources: [["web/src/MachineWeb.ts", "Limits"]]
  },
  {
    title: "Web server",
    intro: "The options of `WebServer.layer`",
    sources: [["web/src/WebServer.ts", "Options"]]
  },
  {
    title: "Limits of the web server",
    intro: "The option `limits` of `WebServer.layer`",
    sources: [["web/src/WebServer.ts", "readonly limits?:"]]
  },
  {
    title: "Static files",
    intro: "The options of `StaticFiles`",
    sources: [["web/src/StaticFiles.ts", "Options"]]
  },
  {
    title: "Atoms in a page",
    intro: "The options of `MachineAtoms`",
    sources: [["web/src/MachineAtoms.ts", "Options"]]
  },
  {
    title: "Lists in a page",
    intro: "The options of `list`",
    sources: [["web/src/MachineAtoms.ts", "ListOptions"]]
  }
]

const backups: ReadonlyArray<Section> = [
  {
    title: "Archive",
    isSetAsJson: true,
    intro: "The options of `Archive.make`",
    sources: [
      ["archive/src/internal/archiver/Layer.ts", "Options"],
      ["archive/src/internal/archiver/Archiver.ts", "Settings"]
    ]
  },
  {
    title: "Export from an archive",
    intro: "The options of `Archive.export`",
    sources: [
      ["archive/src/internal/reading/Reader.ts", "ReadOptions"],
      ["archive/src/internal/reading/Export.ts", "ExportOptions"]
    ]
  },
  {
    title: "Import of a SQLite file",
    intro: "The options of `SqlBackup.fromFile`",
    sources: [["sqlite/src/SqlBackup.ts", "options: {"]]
  }
]

const ports: ReadonlyArray<Section> = [
  {
    title: "TCP transport between nodes",
    intro: "The options of `TcpTransport.layer`, for a node that you compose from layers",
    sources: [["transport-tcp/src/TcpTransport.ts", "Options"]]
  },
  {
    title: "TCP transport of a client",
    intro: "The options of `TcpClientTransport.layer`",
    sources: [["transport-tcp/src/TcpClientTransport.ts", "Options"]]
  },
  {
    title: "File storage",
    intro: "The options of `FileStorage.layer`",
    sources: [["storage-file/src/FileStorage.ts", "Options"]]
  }
]

const services: ReadonlyArray<Section> = [
  {
    title: "Key-value store",
    intro: "The options of the store in `Kv`",
    sources: [["kv/src/Kv.ts", "Options"]]
  },
  {
    title: "Lock",
    intro: "The options of the functions in `Lock`",
    sources: [["kv/src/Lock.ts", "Options"]]
  },
  {
    title: "etcd server",
    intro: "The options of `EtcdServer`",
    sources: [["etcd/src/EtcdServer.ts", "Options"]]
  },
  {
    title: "etcd client",
    intro: "The options of `EtcdClient`",
    sources: [["etcd/src/EtcdClient.ts", "Options"]]
  },
  {
    title: "Import from etcd",
    intro: "The options of `EtcdImport`",
    sources: [["etcd/src/EtcdImport.ts", "Options"]]
  },
  {
    title: "Effect's cluster",
    intro: "The options of `RaftRunner`",
    sources: [
      ["workflows/src/RaftRunner.ts", "Options"],
      ["workflows/src/internal/storage/RaftMessageStorage.ts", "Options"]
    ]
  },
  {
    title: "Steps of workflows",
    intro: "The options of `Step.make`",
    sources: [["workflows/src/internal/steps/StepOptions.ts", "Options"]]
  },
  {
    title: "Waits of workflows",
    intro: "The options of `Step.wait`",
    sources: [["workflows/src/internal/steps/StepOptions.ts", "WaitOptions"]]
  },
  {
    title: "Listing workflows",
    intro: "The options with which `RaftWorkflows` lists executions",
    sources: [["workflows/src/RaftWorkflows.ts", "ListOptions"]]
  }
]

const tests: ReadonlyArray<Section> = [
  {
    title: "Test cluster",
    intro: "The options of `RaftTest.make`",
    sources: [
      ["testing/src/internal/cluster/ClusterControl.ts", "ClusterOptions"],
      ["testing/src/RaftTest.ts", "Options"]
    ]
  },
  {
    title: "Test cluster of a service on Raft",
    intro:
      "The options of `RaftTest.makeService`. `makeOnDisk` takes them too, except for `compareSnapshots`, and its `config` is that of `OnDiskRaft`",
    sources: [
      ["testing/src/internal/cluster/ClusterControl.ts", "ClusterOptions"],
      ["testing/src/RaftTest.ts", "ServiceOptions"],
      ["testing/src/internal/cluster/ServiceCluster.ts", "ServiceChecks"]
    ]
  },
  {
    title: "Simulation",
    intro: "The options of `RaftTest.simulate`",
    sources: [
      ["testing/src/internal/simulation/Simulate.ts", "RunOptions"],
      ["testing/src/internal/simulation/Simulate.ts", "SimulateOptions"]
    ]
  },
  {
    title: "Simulation of a service on Raft",
    intro:
      "The options of `RaftTest.simulateService`. `duration`, `disks`, `trace`, `seed` and `runs` are as in `simulate`. `simulateOnDisk` takes the same options, except for `compareSnapshots`, and its `config` is that of `OnDiskRaft`",
    sources: [
      ["testing/src/internal/cluster/ServiceCluster.ts", "ServiceChecks"],
      ["testing/src/internal/simulation/SimulateService.ts", "SimulateServiceOptions"]
    ]
  }
]

/** The sections of each chapter, by its title, in the order of the page. */
export const chapters: Readonly<Record<string, ReadonlyArray<Section>>> = {
  "Nodes and clients": nodes,
  "State machines": machines,
  "Timers and jobs": jobs,
  "The web": web,
  Backups: backups,
  "Transports and storage": ports,
  "The key-value store and workflows": services,
  Tests: tests
}

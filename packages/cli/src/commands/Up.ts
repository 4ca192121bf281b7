/**
 * `effect-raft up`: runs a cluster of processes on this host until Ctrl-C.
 *
 * Each node is a child process, which runs either `effect-raft serve` or the user's --program. `ClusterPlan`
 * assigns their ports and directories, and `RunningCluster` starts and shows them.
 *
 * The _plan_ is saved in the cluster's directory, so that the next start has the same nodes. That is why
 * --nodes, --base-port and --cluster-name have no default here: a flag that is left out takes its value from
 * the saved plan, while one that contradicts the plan is an error.
 */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as CliError from "effect/cli/CliError"
import * as Command from "effect/cli/Command"
import * as Flag from "effect/cli/Flag"
import * as StandardOutput from "../StandardOutput.ts"
import { untilStopped } from "../ExitCode.ts"
import * as Flags from "../flags/Flags.ts"
import * as ClusterPlan from "../cluster/ClusterPlan.ts"
import * as RunningCluster from "../cluster/RunningCluster.ts"

const defaultBasePort = 7_000

const flags = {
  nodes: Flags.intAtLeast("nodes", 1).pipe(
    Flag.withMetavar("COUNT"),
    Flag.withDescription(`The number of nodes, at most ${ClusterPlan.maxNodes}; 3 by default`),
    Flag.filter(
      (count) => count <= ClusterPlan.maxNodes,
      () => `at most ${ClusterPlan.maxNodes} nodes`
    ),
    Flag.optional
  ),
  directory: Flags.directory.pipe(
    Flag.withDescription(
      "The directory for data and logs. If it already holds a cluster's data, that cluster is restarted. By default .effect-raft"
    ),
    Flag.optional
  ),
  basePort: Flags.intAtLeast("base-port", 1).pipe(
    Flag.withMetavar("P"),
    Flag.withDescription(
      "Node i uses port P+i for the other nodes, P+100+i for HTTP, P+200+i for native clients and P+300+i for the etcd API, and the dashboard P+100; " +
        "7000 by default"
    ),
    Flag.filter(
      (port) => port <= ClusterPlan.maxBasePort,
      () => `at most ${ClusterPlan.maxBasePort}`
    ),
    Flag.optional
  ),
  clusterName: Flags.name("cluster-name").pipe(
    Flag.withDescription("The cluster's name; effect-raft by default"),
    Flag.optional
  ),
  restart: Flag.Boolean("restart").pipe(
    Flag.withDescription("Restart a node that has exited, after 1 s, then 2 s, 4 s … up to 30 s"),
    Flag.withDefault(false)
  ),
  ...Flags.timing(Flags.defaultTiming),
  program: Flag.File("program", { mustExist: true }).pipe(
    Flag.withDescription(
      "Run this file with Node for each node, in place of the key-value store; see `effect-raft init`. It gets the options of " +
        "NodeRaft.layer as JSON in RAFT_OPTIONS, P+300+i for its web server in PORT, and the URLs of all these servers in SERVERS"
    ),
    Flag.optional
  )
}

type Input = Command.Command.Config.Infer<typeof flags>

const validateTiming = (input: Input) => {
  const problem = Flags.validateTiming(input)
  return problem === undefined ? Effect.void : Effect.fail(new CliError.ValidationError({ message: problem }))
}

/** The timeouts, as flags for a node that runs `effect-raft serve`. */
const serveFlags = (input: Input): ReadonlyArray<string> => [
  ...["--election-timeout", String(input.electionTimeoutMillis)],
  ...["--heartbeat", String(input.heartbeatIntervalMillis)],
  ...["--request-timeout", String(input.requestTimeoutMillis)]
]

/**
 * What each node runs: `effect-raft serve` with additional flags, or the user's program, which gets the same
 * timeouts as options in RAFT_OPTIONS.
 */
const nodeCommand = (input: Input): RunningCluster.UpOptions["command"] => {
  if (Option.isNone(input.program)) return serveFlags(input)
  const config = {
    electionTimeout: input.electionTimeoutMillis,
    heartbeatInterval: input.heartbeatIntervalMillis,
    requestTimeout: input.requestTimeoutMillis
  }
  return { file: input.program.value, config }
}

/**
 * Starts and shows the cluster until it is stopped, which counts as success. The cluster keeps running if
 * standard output can no longer be written.
 */
const upHandler = Effect.fnUntraced(
  function* (input: Input) {
    const plan = yield* ClusterPlan.claim(
      {
        directory: Option.getOrElse(input.directory, () => ".effect-raft"),
        nodes: Option.getOrUndefined(input.nodes),
        basePort: Option.getOrUndefined(input.basePort),
        clusterName: Option.getOrUndefined(input.clusterName)
      },
      () => Effect.succeed(defaultBasePort)
    )
    return yield* RunningCluster.run({ plan, restart: input.restart, command: nodeCommand(input) })
  },
  Effect.scoped,
  untilStopped,
  StandardOutput.optional
)

export const up = Command.make("up", flags, upHandler).pipe(
  Command.validate((input) => validateTiming(input)),
  Command.withDescription(
    "Start a cluster of processes on this host, and show the URL and the state of each node. Ctrl-C stops all of them. " +
      "A dashboard on port P+100, 7100 by default, shows the cluster in a browser, with buttons that break it and a switch for sample load. " +
      "Everything listens on 127.0.0.1 only, without TLS, so any user on this host can connect. Exit codes: 0 stopped by Ctrl-C or SIGTERM; " +
      "1 a port is in use, the directory cannot be used, or all nodes have exited; 2 wrong usage."
  ),
  Command.withShortDescription("Start a cluster on this host")
)

/**
 * `effect-raft serve`: runs one node in this process.
 */
import * as Tls from "@effect-raft/transport-tcp/Tls"
import * as Effect from "effect/Effect"
import * as Equal from "effect/Equal"
import * as Option from "effect/Option"
import * as Redacted from "effect/Redacted"
import * as Stdio from "effect/Stdio"
import * as Stream from "effect/Stream"
import * as CliError from "effect/cli/CliError"
import * as Command from "effect/cli/Command"
import * as Flag from "effect/cli/Flag"
import * as Host from "effect/net/Host"
import * as Signals from "../Signals.ts"
import * as StandardOutput from "../StandardOutput.ts"
import { untilStopped } from "../ExitCode.ts"
import * as Flags from "../flags/Flags.ts"
import * as TlsFlags from "../flags/TlsFlags.ts"
import * as Ports from "../cluster/Ports.ts"
import * as Node from "../node/Node.ts"

const flags = {
  nodeId: Flags.name("node-id").pipe(
    Flag.withDescription(
      "This node's name. No other node of the cluster may have it, and a new machine gets a new name. --member must list it, " +
        "unless --join or --stateful-set is given"
    )
  ),
  directory: Flags.directory.pipe(
    Flag.withDescription(
      "The directory for this node's data; created if it does not exist. Only one process can use it"
    )
  ),
  listen: Flags.hostPort("listen").pipe(Flag.withDescription("The address to listen at for the other nodes")),
  http: Flags.hostPort("http").pipe(Flag.withDescription("The address to listen at for HTTP clients")),
  httpUrl: Flags.httpUrl("http-url").pipe(
    Flag.withDescription(
      "The URL at which other nodes and clients reach --http; by default http://HOST:PORT, or https://HOST:PORT with certificates"
    ),
    Flag.optional
  ),
  allowedHosts: Flags.hostName("allowed-host").pipe(
    Flag.withDescription(
      "A host name that HTTP clients use for this node, besides localhost, IP addresses and the name in --http-url; can be " +
        "given several times. Requests for other host names are refused (docs/reference/operating.md)"
    ),
    Flag.atLeast(0)
  ),
  keepAliveTimeoutMillis: Flags.millisAtLeast("keep-alive-timeout", 1).pipe(
    Flag.withDescription(
      "How long an idle HTTP connection stays open. Use more than the load balancer's timeout, or requests can be lost. " +
        "75000 by default"
    ),
    Flag.withDefault(75_000)
  ),
  clients: Flags.hostPort("clients").pipe(
    Flag.withDescription(
      "The address to listen at for native clients (docs/guides/machines/remote-clients.md), which include `put`, `get`, `delete`, `watch` and `lock`. " +
        "By default any free port on the host of --http"
    ),
    Flag.optional
  ),
  clientsAt: Flags.place("clients-at").pipe(
    Flag.withDescription("The address at which clients reach this node, if it differs from --clients"),
    Flag.map((address) => Host.formatHostPort(address)),
    Flag.optional
  ),
  etcd: Flags.hostPort("etcd").pipe(
    Flag.withDescription(
      "The address to listen at for etcd's clients, with gRPC and JSON (docs/guides/store/etcd-api.md); none by default"
    ),
    Flag.optional
  ),
  etcdUrl: Flags.httpUrl("etcd-url").pipe(
    Flag.withDescription(
      "The URL at which clients and other nodes reach the etcd API, if it differs from --etcd"
    ),
    Flag.optional
  ),
  historyMebibytes: Flags.intBetween("history", 1, 1024).pipe(
    Flag.withMetavar("MIB"),
    Flag.withDescription(
      "The memory for recent changes, from which watches continue and older revisions are read; 16 by default, at most 1,024. It is allocated as it is used"
    ),
    Flag.withDefault(16)
  ),
  quotaMebibytes: Flags.intBetween("quota", 1, 2048).pipe(
    Flag.withMetavar("MIB"),
    Flag.withDescription(
      "The size of all keys and values above which the store refuses new and larger ones; at most 2,048. The cluster has one quota, " +
        "which the leader sets, so give all nodes the same value. Without the flag it stays as it is: 2,048 in a new cluster"
    ),
    Flag.optional
  ),
  archive: Flag.String("archive").pipe(
    Flag.withMetavar("URL"),
    Flag.withDescription(
      "Archive every write, so that any point in time can be restored (docs/guides/operate/backup.md): s3://BUCKET/PREFIX, or file:DIRECTORY that all " +
        "nodes share. Empty nodes then create no cluster while the archive has a history of one. Give all nodes the same URL; none by default"
    ),
    Flag.optional
  ),
  archiveRetentionDays: Flags.intBetween("archive-retention", 1, 3650).pipe(
    Flag.withMetavar("DAYS"),
    Flag.withDescription("How far back --archive can restore; 7 by default"),
    Flag.optional
  ),
  restore: Flag.String("restore").pipe(
    Flag.withMetavar("HISTORY[@TIME]"),
    Flag.withDescription(
      "If all bootstrap members are empty, restore this history of --archive: its latest state, or that at a time such as " +
        "2026-03-01T14:30:00Z or at an index. The waiting nodes log the name. A history is restored only once, so the flag can stay. file:PATH names a file with the value, which they read again while they wait " +
        "(docs/guides/operate/restore.md)"
    ),
    Flag.optional
  ),
  members: Flags.membersIfAny.pipe(
    Flag.withDescription(
      "A bootstrap member of the cluster and its address for the other nodes; once for each, including this node. " +
        "After the cluster is created, its log decides which nodes are members, and this flag only sets addresses"
    )
  ),
  join: Flag.Boolean("join").pipe(
    Flag.withDescription(
      "Instead of --member: wait until `effect-raft member add` adds this node to a cluster"
    ),
    Flag.withDefault(false)
  ),
  autopilot: Flag.Boolean("autopilot").pipe(
    Flag.withDescription(
      "Make a node that comes back with an empty or an old directory a voter again (docs/guides/operate/autopilot.md). Give it to all nodes"
    ),
    Flag.withDefault(false)
  ),
  statefulSet: Flags.name("stateful-set").pipe(
    Flag.withDescription(
      "With --autopilot, in Kubernetes: add and remove members as the replicas of this StatefulSet change. Each pod must be " +
        "reachable at POD.NAME and the port of --listen. A node that --member does not list then joins"
    ),
    Flag.optional
  ),
  maxStopDelayMillis: Flags.millisAtLeast("max-stop-delay", 1).pipe(
    Flag.withDescription(
      "With --autopilot: how long after SIGTERM the node keeps running while the majority needs it. A second signal ends the wait. None by default"
    ),
    Flag.optional
  ),
  preferredLeader: Flags.name("preferred-leader").pipe(
    Flag.withDescription(
      "The voter that should lead, and that takes leadership back when it has caught up; give all nodes the same value. None by default"
    ),
    Flag.optional
  ),
  clusterName: Flags.clusterName,
  tls: TlsFlags.flags("This node's"),
  insecure: Flag.Boolean("insecure").pipe(
    Flag.withDescription(
      "Allow plain text to other machines, where it can be read and changed on the way. Without certificates and this flag, " +
        "--listen, --http, --clients, --etcd and --member must be addresses of this machine"
    ),
    Flag.withDefault(false)
  ),
  ...Flags.timing,
  rootPassword: Flag.FileText("reset-root-password").pipe(
    Flag.withMetavar("FILE"),
    Flag.withDescription(
      "Set the password of the user root to the line in FILE (docs/guides/store/etcd-api.md)"
    ),
    Flag.map((text) => Redacted.make(text.replace(/\r?\n$/, ""))),
    Flag.optional
  ),
  stopWithStdin: Flag.Boolean("stop-with-stdin").pipe(
    Flag.withDescription(
      "Stop when standard input ends, so that the node exits with the process that started it"
    ),
    Flag.withDefault(false)
  ),
  // For `effect-raft up` and `effect-raft chaos`, which write there.
  linkFaults: Flag.Boolean("link-faults-from-stdin").pipe(
    Flag.withDescription(
      "Read from standard input which messages to drop: each line is a JSON array of the nodes that get no messages from this one"
    ),
    Flag.withDefault(false),
    Flag.withHidden
  )
}

export const serve = Command.make(
  "serve",
  flags,
  Effect.fnUntraced(
    function* (input) {
      yield* ignoreSignals
      const gate = input.linkFaults ? yield* loadGate(input) : undefined
      return yield* Node.run({
        ...input,
        gate,
        tls: TlsFlags.filesOf(input.tls),
        httpUrl: Option.getOrElse(input.httpUrl, () =>
          Ports.urlOf(input.http, TlsFlags.filesOf(input.tls) === undefined ? "http" : "https")
        )
      }).pipe(
        Effect.raceFirst(gate?.follow ?? Effect.never),
        Effect.raceFirst(input.stopWithStdin && gate === undefined ? stdinEnded : Effect.never)
      )
    },
    Effect.scoped,
    untilStopped,
    StandardOutput.optional
  )
).pipe(
  Command.validate((input) => {
    const mistake =
      Flags.validateTiming(input) ??
      validateJoin(input) ??
      validateAutopilot(input) ??
      (input.join || isDeclaredLater(input) ? undefined : Flags.validateMembers(input)) ??
      validateArchive(input) ??
      validatePorts(input) ??
      validateWildcardAddress(input) ??
      TlsFlags.mistake(input.tls) ??
      validatePlainText(input)
    return mistake === undefined
      ? Effect.void
      : Effect.fail(new CliError.ValidationError({ message: mistake }))
  }),
  Command.withDescription(
    "Run one node of a cluster. It prints a line when it is ready, logs to standard error, and stops on Ctrl-C or " +
      "SIGTERM. SIGHUP reloads the certificates; SIGUSR1, SIGUSR2 and SIGALRM are ignored. Exit codes: 0 stopped; 1 failed, and a restart " +
      "may help; 2 wrong usage or a wrong setting, so a restart does not help; 5 its state differs from that of a majority, so do not " +
      "start it again with the same data."
  ),
  Command.withShortDescription("Run one node"),
  Command.withExamples([
    {
      command:
        "effect-raft serve --node-id n1 --directory data/n1 --listen 127.0.0.1:7001 --http 127.0.0.1:7101 " +
        "--member n1=127.0.0.1:7001 --member n2=127.0.0.1:7002 --member n3=127.0.0.1:7003",
      description: "The first of three nodes; the others have the same --member flags"
    }
  ])
)

/** A signal from a hook or from log rotation must not stop a node. SIGHUP belongs to `NodeRaft.launch`. */
const ignoreSignals = Signals.on(
  Signals.free.filter((signal) => signal !== "SIGHUP"),
  (signal) => Effect.logInfo(`${signal} is ignored; SIGTERM stops the node`)
)

/** Other nodes do not even load the module. */
const loadGate = ({ http, listen }: Parameters<typeof validatePorts>[0]) =>
  Effect.flatMap(
    Effect.promise(() => import("../faults/LinkGate.ts")),
    (gate) => gate.make([http, listen])
  )

const stdinEnded = Stdio.Stdio.use(({ stdin }) => Effect.ignore(Stream.runDrain(stdin)))

const validateJoin = (input: {
  readonly join: boolean
  readonly members: Readonly<Record<string, string>>
}): string | undefined => {
  const count = Object.keys(input.members).length
  if (input.join && count > 0)
    return "--join and --member cannot be used together: a node that joins gets the members from the leader"
  return input.join || count > 0
    ? undefined
    : "Give --member for each bootstrap member of a new cluster, including this node, or --join to add this node to an existing cluster"
}

const validateAutopilot = (
  input: Pick<Node.NodeOptions, "autopilot" | "maxStopDelayMillis" | "statefulSet">
) => {
  if (input.autopilot) return undefined
  if (Option.isSome(input.statefulSet)) return "--stateful-set needs --autopilot"
  return Option.isSome(input.maxStopDelayMillis) ? "--max-stop-delay needs --autopilot" : undefined
}

const isDeclaredLater = (input: Pick<Node.NodeOptions, "members" | "nodeId" | "statefulSet">): boolean =>
  Option.isSome(input.statefulSet) && !Object.hasOwn(input.members, input.nodeId)

const validateArchive = (input: Pick<Node.NodeOptions, "archive" | "archiveRetentionDays" | "restore">) => {
  if (Option.isSome(input.archive)) return undefined
  if (Option.isSome(input.restore)) return "--restore needs --archive, the URL of the archive"
  return Option.isSome(input.archiveRetentionDays)
    ? "--archive-retention needs --archive, the URL of the archive"
    : undefined
}

const validatePorts = (input: {
  readonly http: Host.HostPort
  readonly listen: Host.HostPort
  readonly clients: Option.Option<Host.HostPort>
  readonly etcd: Option.Option<Host.HostPort>
}) => {
  const listeners = [
    ["--listen", input.listen],
    ["--http", input.http],
    ...Option.toArray(input.clients).map((address) => ["--clients", address] as const),
    ...Option.toArray(input.etcd).map((address) => ["--etcd", address] as const)
  ] as const
  for (const [place, [flag, address]] of listeners.entries()) {
    const twin = listeners.slice(0, place).find(([, other]) => Equal.equals(other, address))
    if (twin !== undefined)
      return `${twin[0]} and ${flag} are both ${Host.formatHostPort(address)}, but each needs a port of its own`
  }
  return undefined
}

/** A node tells others its address, so that must be one that they can connect to. */
const validateWildcardAddress = (input: {
  readonly http: Host.HostPort
  readonly httpUrl: Option.Option<string>
  readonly clients: Option.Option<Host.HostPort>
  readonly etcd: Option.Option<Host.HostPort>
  readonly clientsAt: Option.Option<string>
  readonly etcdUrl: Option.Option<string>
}): string | undefined => {
  const words = (flag: string, address: Host.HostPort, other: string) =>
    `${flag} ${Host.formatHostPort(address)} stands for all addresses of this machine, but other nodes and clients need one that they can reach: give it with ${other}`
  if (Flags.isEveryAddress(input.http) && Option.isNone(input.httpUrl))
    return words("--http", input.http, `--http-url http://HOST:${input.http.port}`)
  if (Option.isSome(input.etcd) && Flags.isEveryAddress(input.etcd.value) && Option.isNone(input.etcdUrl))
    return words("--etcd", input.etcd.value, `--etcd-url http://HOST:${input.etcd.value.port}`)
  if (Option.isNone(input.clients) && Option.isSome(input.clientsAt))
    return "--clients-at needs --clients, the address to listen at"
  if (Option.isNone(input.etcd) && Option.isSome(input.etcdUrl))
    return "--etcd-url needs --etcd, the address to listen at"
  return Option.isSome(input.clients) &&
    Flags.isEveryAddress(input.clients.value) &&
    Option.isNone(input.clientsAt)
    ? words("--clients", input.clients.value, `--clients-at HOST:${input.clients.value.port}`)
    : undefined
}

/** Checks the rule for plain text before anything is started. */
const validatePlainText = (input: {
  readonly tls: TlsFlags.Flags
  readonly insecure: boolean
  readonly http: Host.HostPort
  readonly listen: Host.HostPort
  readonly clients: Option.Option<Host.HostPort>
  readonly etcd: Option.Option<Host.HostPort>
  readonly members: Readonly<Record<string, string>>
}) => {
  if (input.insecure || TlsFlags.filesOf(input.tls) !== undefined) return undefined
  const places = [
    ["--listen ", Host.formatHostPort(input.listen)],
    ["--http ", Host.formatHostPort(input.http)],
    ...Option.toArray(input.clients).map((address) => ["--clients ", Host.formatHostPort(address)] as const),
    ...Option.toArray(input.etcd).map((address) => ["--etcd ", Host.formatHostPort(address)] as const),
    ...Object.entries(input.members).map(([id, address]) => [`--member ${id}=`, address] as const)
  ] as const
  const outside = places.find(([, address]) => !isOnThisMachine(address))
  return outside === undefined
    ? undefined
    : `${outside.join("")} is not an address of this machine, and plain text can be read and changed on the network: ` +
        `give --tls-cert, --tls-key and --tls-ca (docs/guides/operate/tls.md), or --insecure if the network can be trusted`
}

const isOnThisMachine = (address: string): boolean =>
  Tls.isLoopback(Host.hostPortFromStringUnsafe(address).host)

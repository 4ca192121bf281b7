/**
 * Turns the command line of `effect-raft serve` into the node's options, and checks them.
 *
 * The options have three sources, each of which overrides the one before: {@link defaults}, the JSON in the
 * environment variable RAFT_OPTIONS, and the flags. Invalid options end the command with exit code 2.
 */
import { maxCommandBytes } from "@effect-raft/kv/Kv"
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import { isLoopback } from "@effect-raft/transport-tcp/unstable"
import * as Config from "effect/Config"
import * as Effect from "effect/Effect"
import * as Predicate from "effect/Predicate"
import * as Struct from "effect/Struct"
import * as Host from "effect/net/Host"
import { misuse } from "../ExitCode.ts"
import * as Flags from "../flags/Flags.ts"
import type { Input } from "../flags/ServeFlags.ts"
import * as TlsFlags from "../flags/TlsFlags.ts"
import * as Node from "./Node.ts"

/**
 * Merges the defaults, RAFT_OPTIONS and the flags into the node's options, and checks them.
 *
 * The node checks its options itself, but its messages name options. The checks here come first, so that a
 * message names the flag that the user has typed. Each `validate…` function returns such a message, or
 * `undefined` if it finds no problem.
 */
export const read = Effect.fnUntraced(
  function* (input: Input) {
    // Check what the flags alone can tell.
    const hasVariable = (yield* Config.withDefault(Config.String("RAFT_OPTIONS"), "")) !== ""
    yield* failIfProblem(
      (hasVariable ? undefined : validateFlagsAlone(input)) ??
        validateArchive(input) ??
        validatePorts(input) ??
        validatePreferredLeader(input) ??
        TlsFlags.findProblem(input.tls)
    )

    // Merge the three sources, and check the result.
    const options = yield* NodeRaft.optionsFromEnv(defaults, toOverrides(input))
    if (options.groupId !== undefined)
      return yield* misuse(
        "RAFT_OPTIONS has a groupId, but the store's clients expect the default group. Remove it"
      )
    if (Predicate.isBoolean(options.http))
      return yield* misuse("RAFT_OPTIONS turns http off, but the store needs it. Give it an address")
    const listen = options.listen ?? options.address ?? options.members?.[options.nodeId]
    if (listen === undefined)
      return yield* misuse(`${options.nodeId} has no address: give --listen, or listen in RAFT_OPTIONS`)
    // The cast is safe, because the merge has expanded the short form of `http` and `clients`, a plain
    // address, to an object.
    const node = { ...options, listen } as Node.NodeOptions
    yield* failIfProblem(
      validateJoin(input, node) ?? validateWildcardAddress(input, node) ?? validatePlainText(input, node)
    )

    // --max-stop-delay is added after the merge, because the autopilot may be turned on in RAFT_OPTIONS. The
    // merge has expanded `autopilot: true` to an object.
    if (input.maxStopDelayMillis === undefined) return node
    if (typeof node.autopilot !== "object") return yield* misuse("--max-stop-delay needs --autopilot")
    return { ...node, autopilot: { ...node.autopilot, maxStopDelay: input.maxStopDelayMillis } }
  },
  Effect.catchTag("ConfigError", ({ cause }) => misuse(cause.message))
)

/**
 * The options that apply unless RAFT_OPTIONS or a flag overrides them.
 *
 * - `exactlyOnce` is off, because an HTTP request is a single call, which its client does not repeat through
 *   this node's session.
 * - The empty `http` turns the HTTP server on, which makes its address a required option.
 */
const defaults = { config: { maxCommandBytes }, exactlyOnce: false, http: {} }

/**
 * The node's options that the flags give. `undefined` overrides nothing, so a repeatable flag that was not
 * given must become `undefined`: an empty list would replace the one in RAFT_OPTIONS.
 */
const toOverrides = (input: Input): NodeRaft.PartialOptions => ({
  ...Struct.pick(input, ["autopilot", "clusterName", "directory", "insecure", "join", "listen", "nodeId"]),
  preferredLeader: input.preferredLeader.length > 0 ? input.preferredLeader : undefined,
  members: hasMembers(input) ? input.members : undefined,
  http: {
    listen: input.http,
    url: input.httpUrl,
    allowedHosts: input.allowedHosts.length > 0 ? input.allowedHosts : undefined
  },
  clients: { listen: input.clients, address: input.clientsAt },
  tls: TlsFlags.filesOf(input.tls),
  config: {
    electionTimeout: input.electionTimeoutMillis,
    heartbeatInterval: input.heartbeatIntervalMillis,
    requestTimeout: input.requestTimeoutMillis
  }
})

const failIfProblem = (problem: string | undefined) =>
  problem === undefined ? Effect.void : Effect.fail(misuse(problem))

const validatePreferredLeader = ({ preferredLeader }: Input) => {
  const repeated = preferredLeader.find((id, index) => preferredLeader.indexOf(id) < index)
  if (repeated === undefined) return undefined
  return `--preferred-leader names ${repeated} twice. List each node once, best first`
}

const hasMembers = ({ members = {} }: Pick<NodeRaft.Options, "members">) => Object.keys(members).length > 0

/** Checks that apply only if RAFT_OPTIONS is not set, because it could supply what the flags lack. */
const validateFlagsAlone = (input: Input) => {
  const { directory, http, listen, members, nodeId } = input
  const missing = Object.entries({ "node-id": nodeId, directory, listen, http }).flatMap(([flag, value]) =>
    value === undefined ? [`--${flag}`] : []
  )
  if (nodeId === undefined || missing.length > 0)
    return `Missing ${missing.join(", ")}. Give the node's options as flags, or as JSON in RAFT_OPTIONS (see \`effect-raft serve --help\`)`
  if (input.clients === undefined && input.clientsAt !== undefined)
    return "--clients-at needs --clients, the address to listen on"
  const timingProblem = Flags.validateTiming({
    electionTimeoutMillis: input.electionTimeoutMillis ?? Flags.defaultTiming.electionTimeout,
    heartbeatIntervalMillis: input.heartbeatIntervalMillis ?? Flags.defaultTiming.heartbeatInterval
  })
  if (timingProblem !== undefined) return timingProblem
  // `validateJoin` reports a missing --member, and --member together with --join.
  if (!hasMembers(input) || input.join === true) return undefined
  return Flags.validateMembers({ nodeId, members })
}

/** A node must either list the members that create the cluster, or wait to join one, but not both. */
const validateJoin = (input: Input, node: Node.NodeOptions) => {
  if (input.join === true && hasMembers(input))
    return "--join and --member cannot be used together: a node that joins gets the members from the leader"
  return node.join === true || hasMembers(node)
    ? undefined
    : "Give --member for each bootstrap member of a new cluster, including this node, or --join to add this node to an existing cluster"
}

const validateArchive = (input: Input) => {
  if (input.archive !== undefined) return undefined
  if (input.restore !== undefined) return "--restore needs --archive, the URL of the archive"
  return input.archiveRetentionDays === undefined
    ? undefined
    : "--archive-retention needs --archive, the URL of the archive"
}

/** The addresses to listen on that were given as flags. Those in RAFT_OPTIONS are not included. */
const listenersOf = (input: Input) =>
  (["listen", "http", "clients", "etcd"] as const).flatMap((name) =>
    input[name] === undefined ? [] : [{ flag: `--${name}`, address: input[name] }]
  )

/** No two listeners may have the same address, and --etcd-url needs a listener to point to. */
const validatePorts = (input: Input) => {
  const listeners = listenersOf(input)
  for (const [index, { address, flag }] of listeners.entries()) {
    const earlier = listeners.slice(0, index).find((other) => other.address === address)
    if (earlier !== undefined)
      return `${earlier.flag} and ${flag} are both ${address}, but each needs its own port`
  }
  return input.etcd === undefined && input.etcdUrl !== undefined
    ? "--etcd-url needs --etcd, the address to listen on"
    : undefined
}

/**
 * By default, a node tells others to reach it at the address on which it listens. They cannot connect to a
 * wildcard address such as 0.0.0.0, so a listener on one needs a separate address to advertise.
 */
const validateWildcardAddress = (input: Input, node: Node.NodeOptions) => {
  const check = (
    name: "clients" | "etcd" | "http",
    advertised: string | undefined,
    suggestedFlag: string
  ) => {
    const address = input[name]
    if (address === undefined || advertised !== undefined || !Node.isWildcard(address)) return undefined
    return (
      `--${name} ${address} is a wildcard address, but other nodes and clients need one that they can reach: ` +
      `give it with ${suggestedFlag}:${Host.hostPortFromStringUnsafe(address).port}`
    )
  }
  return (
    check("http", node.http.url, "--http-url http://HOST") ??
    check("etcd", input.etcdUrl, "--etcd-url http://HOST") ??
    check("clients", node.clients?.address, "--clients-at HOST")
  )
}

/**
 * Without certificates, every address in the flags must be a loopback address, unless the user has accepted
 * unencrypted traffic with `insecure`.
 */
const validatePlainText = (input: Input, node: Node.NodeOptions) => {
  if (node.insecure === true || node.tls !== undefined) return undefined
  const labeledAddresses = [
    ...listenersOf(input).map(({ address, flag }) => ({ label: `${flag} `, address })),
    ...Object.entries(input.members).map(([id, address]) => ({ label: `--member ${id}=`, address }))
  ]
  const outside = labeledAddresses.find(({ address }) => !isLoopbackAddress(address))
  return outside === undefined
    ? undefined
    : `${outside.label}${outside.address} is not a loopback address, and unencrypted traffic can be read and modified in transit: ` +
        `give --tls-cert, --tls-key and --tls-ca (docs/guides/operate/tls.md), or --insecure if the network can be trusted`
}

const isLoopbackAddress = (address: string): boolean =>
  isLoopback(Host.hostPortFromStringUnsafe(address).host)

/**
 * Flags that several commands use, with their parsers. At the end are two checks across flags that several
 * commands share.
 *
 * A parser takes the text of a flag, and throws an `Error` if it is invalid. The CLI treats that as wrong
 * usage, and prints the flag's value and then the error's message, as what it expected. That is why the
 * messages are phrases such as "a duration such as 90s, 10m or 2h", and not sentences.
 */
import type { NodeId } from "@effect-raft/core/Identity"
import { ErrorText } from "@effect-raft/core/unstable"
import * as Lease from "@effect-raft/kv/Lease"
import * as Effect from "effect/Effect"
import * as FileSystem from "effect/FileSystem"
import * as Path from "effect/Path"
import * as Result from "effect/Result"
import * as Argument from "effect/cli/Argument"
import * as CliError from "effect/cli/CliError"
import * as Flag from "effect/cli/Flag"
import * as Host from "effect/net/Host"
import * as NetAddress from "effect/net/NetAddress"
import { fileErrorText } from "../ExitCode.ts"

// Addresses

const parseAddress = (text: string): Host.HostPort => {
  const address = Host.hostPortFromString(text)
  if (Result.isSuccess(address) && address.success.port > 0) return address.success
  const detail = Result.isFailure(address) ? address.failure.message : "port must not be 0"
  throw new Error(`HOST:PORT, such as 127.0.0.1:7001 or [::1]:7001 (${detail})`)
}

/**
 * Whether this is a wildcard address, such as 0.0.0.0 or [::], which stands for all addresses of a host. A
 * node can listen on it, but others cannot connect to it.
 */
export const isWildcard = ({ host }: Pick<Host.HostPort, "host">): boolean =>
  NetAddress.isIpAddress(host) && NetAddress.isUnspecified(host)

/** Parses an address that others are to connect to, and so must not be a wildcard. */
const parseAdvertisedAddress = (text: string): Host.HostPort => {
  const address = parseAddress(text)
  if (!isWildcard(address)) return address
  throw new Error(
    `an address that others can connect to, not ${Host.formatHost(address.host)}, which is a wildcard address`
  )
}

/** A flag with the `HOST:PORT` at which others reach this node. */
export const advertisedAddress = (name: string) =>
  Flag.String(name).pipe(
    Flag.withMetavar("HOST:PORT"),
    Flag.mapTryCatch(parseAdvertisedAddress, ErrorText.messageOf)
  )

/** A flag that takes `HOST:PORT`. */
export const hostPort = (name: string) =>
  Flag.String(name).pipe(Flag.withMetavar("HOST:PORT"), Flag.mapTryCatch(parseAddress, ErrorText.messageOf))

const parseHostName = (text: string): string => {
  const name = Host.domainNameFromString(text)
  if (Result.isSuccess(name)) return name.success
  throw new Error(`a host name without a scheme or port, such as kv.example (${name.failure.message})`)
}

/** A flag that takes a host name. */
export const hostName = (flag: string) =>
  Flag.String(flag).pipe(Flag.withMetavar("NAME"), Flag.mapTryCatch(parseHostName, ErrorText.messageOf))

/** A flag that takes the address at which others reach an HTTP server. */
export const httpUrl = (flag: string) =>
  Flag.String(flag).pipe(
    Flag.withMetavar("URL"),
    Flag.filter(
      (text) => isHttpUrl(text) && !["0.0.0.0", "[::]"].includes(new URL(text).hostname),
      () => "an HTTP address, such as http://127.0.0.1:7101, that others can connect to"
    )
  )

export const isHttpUrl = (text: string): boolean =>
  URL.canParse(text) && /^https?:$/.test(new URL(text).protocol)

// Names of nodes and clusters

const namePattern = /^[A-Za-z0-9][A-Za-z0-9._-]{0,63}$/

/** Parses the name of a node or cluster. */
export const parseName = (text: string): string => {
  if (text.includes(",")) throw new Error("one name, without commas. If the flag takes several, repeat it")
  if (!namePattern.test(text)) {
    throw new Error("1 to 64 letters, digits, dots, dashes or underscores, beginning with a letter or digit")
  }
  return text
}

/** A flag that takes the name of a node or cluster. */
export const name = (flag: string) =>
  Flag.String(flag).pipe(Flag.withMetavar("NAME"), Flag.mapTryCatch(parseName, ErrorText.messageOf))

// Directories

/** `--directory DIR`: an existing directory, or one that can be created. Returns its absolute path. */
export const directory = Flag.String("directory").pipe(
  Flag.withMetavar("DIR"),
  Flag.mapEffect((text) => parseDirectory(text))
)

const parseDirectory = Effect.fnUntraced(function* (text: string) {
  const refuse = (expected: string) =>
    Effect.fail(new CliError.InvalidValue({ option: "directory", value: text, expected, kind: "flag" }))
  // An empty value usually comes from a shell variable that is not set. It would resolve to the current
  // directory.
  if (text === "") return yield* refuse("the name of a directory")
  const path = (yield* Path.Path).resolve(text)
  const problem = yield* findDirectoryProblem(path)
  if (problem === undefined) return path
  return yield* refuse(`a directory that exists or can be created; at ${path}: ${problem}`)
})

/** Why the path cannot be used as a directory; `undefined` if it is one, or if nothing exists there yet. */
const findDirectoryProblem = (path: string) =>
  FileSystem.FileSystem.use((fs) => fs.stat(path)).pipe(
    Effect.map(({ type }) => (type === "Directory" ? undefined : "there is a file")),
    Effect.catch((error) =>
      Effect.succeed(error.reason._tag === "NotFound" ? undefined : fileErrorText(error))
    )
  )

// Numbers and durations

/**
 * Makes a parser for a whole number from `least` to `most`. Unlike `Flag.Int`, it names the unit and the
 * range when it gets a value such as `2s` or `1.5`.
 */
const wholeNumber =
  (expected: string, least: number, most = Number.MAX_SAFE_INTEGER) =>
  (text: string): number => {
    // `Number` would turn blank text into 0.
    if (text.trim() === "") throw new Error(expected)
    const value = Number(text)
    if (Number.isInteger(value) && value >= least && value <= most) return value
    throw new Error(expected)
  }

const numberFlag = (flag: string, metavar: string, parse: (text: string) => number) =>
  Flag.String(flag).pipe(Flag.withMetavar(metavar), Flag.mapTryCatch(parse, ErrorText.messageOf))

/** A flag that takes a whole number of at least `least`. */
export const intAtLeast = (flag: string, least: number) =>
  numberFlag(flag, "integer", wholeNumber(`a whole number of at least ${least}`, least))

/** A flag that takes a whole number from `least` to `most`. */
export const intBetween = (flag: string, least: number, most: number) =>
  numberFlag(flag, "integer", wholeNumber(`a whole number from ${least} to ${most}`, least, most))

/** A flag that takes a time in seconds. */
export const secondsAtLeast = (flag: string, least: number) =>
  numberFlag(flag, "SECONDS", wholeNumber(`whole seconds, at least ${least}`, least))

/**
 * The longest time that a flag in milliseconds accepts, about 11 days. It must be below 2^31 ms, about 24
 * days, because Node fires longer timers at once.
 */
const maxMillis = 1_000_000_000

/** A flag that takes a time in milliseconds. */
export const millisAtLeast = (flag: string, least: number) =>
  numberFlag(
    flag,
    "MILLIS",
    wholeNumber(`whole milliseconds, from ${least} to ${maxMillis}`, least, maxMillis)
  )

const millisPerUnit = { ms: 1, s: 1_000, m: 60_000, h: 3_600_000 }

const parseDuration = (text: string): number => {
  const [, amount, unit] = /^(\d+(?:\.\d+)?)(ms|s|m|h)$/.exec(text) ?? []
  if (amount === undefined || unit === undefined) throw new Error("a duration such as 90s, 10m or 2h")
  return Number(amount) * millisPerUnit[unit as keyof typeof millisPerUnit]
}

/** A flag that takes a duration such as 90s, and returns it in milliseconds. */
export const duration = (flag: string) =>
  Flag.String(flag).pipe(Flag.withMetavar("TIME"), Flag.mapTryCatch(parseDuration, ErrorText.messageOf))

// Other flags and arguments

/** A positional argument that is read by a parser such as {@link parseName} or {@link parseMember}. */
export const argument = <A>(name: string, parse: (text: string) => A) =>
  Argument.String(name).pipe(Argument.mapTryCatch(parse, ErrorText.messageOf))

/** `--json`. The description says what the command then prints. */
export const json = (description: string) =>
  Flag.Boolean("json").pipe(Flag.withDescription(description), Flag.withDefault(false))

const parseLeaseId = (text: string): Lease.Id => {
  const id = Lease.parseId(text)
  if (id === undefined) throw new Error("a lease id in hexadecimal, as `etcdctl lease grant` prints it")
  return id
}

/** `--lease ID`: a lease of the key-value store. */
export const lease = Flag.String("lease").pipe(
  Flag.withMetavar("ID"),
  Flag.mapTryCatch(parseLeaseId, ErrorText.messageOf)
)

// Members

/**
 * `--member NAME=HOST:PORT`, once for every node of the cluster, or not at all. Returns the peer addresses by
 * node name, which is an empty record if the flag is not given.
 */
export const membersIfAny = Flag.String("member").pipe(
  Flag.withMetavar("NAME=HOST:PORT"),
  Flag.withDescription(
    "A node of the cluster and its peer address; repeat for each node, including this one"
  ),
  Flag.atLeast(0),
  Flag.mapTryCatch((texts) => parseMembers(texts), ErrorText.messageOf)
)

const parseMembers = (texts: ReadonlyArray<string>): Readonly<Record<string, string>> => {
  const members = new Map<string, string>()
  for (const text of texts) {
    const { address, nodeId: name } = parseMember(text)
    if (members.has(name)) throw new Error(`every node once, but ${name} is listed twice`)
    const earlierName = [...members.keys()].find((other) => members.get(other) === address)
    if (earlierName !== undefined)
      throw new Error(`a different address for each node, but ${earlierName} and ${name} share ${address}`)
    members.set(name, address)
  }
  return Object.fromEntries(members)
}

/** A node's id and the address at which its peers reach it. */
export interface NodeAddress {
  readonly nodeId: NodeId
  readonly address: string
}

/** Parses one `NAME=HOST:PORT`. */
export const parseMember = (text: string): NodeAddress => {
  const equals = text.indexOf("=")
  if (equals === -1) throw new Error(`NAME=HOST:PORT, such as n1=127.0.0.1:7001, not "${text}"`)
  try {
    return {
      nodeId: parseName(text.slice(0, equals)),
      address: Host.formatHostPort(parseAdvertisedAddress(text.slice(equals + 1)))
    }
  } catch (error) {
    // There can be several members, so say which one is invalid.
    throw new Error(`in "${text}": ${ErrorText.messageOf(error)}`, { cause: error })
  }
}

// Timeouts

/** The defaults of a node's timeouts, in milliseconds. The help texts below repeat these numbers. */
export const defaultTiming = { electionTimeout: 500, heartbeatInterval: 100, requestTimeout: 3_000 }

/**
 * The flags for a node's timeouts and its heartbeat interval, in milliseconds. `up` passes
 * {@link defaultTiming} as their defaults. `serve` passes `undefined` for each, so that a flag that is not
 * given does not override RAFT_OPTIONS.
 */
export const timing = <A extends number | undefined>(
  defaults: Readonly<Record<keyof typeof defaultTiming, A>>
) => ({
  electionTimeoutMillis: millisAtLeast("election-timeout", 20).pipe(
    Flag.withDescription(
      "How long a follower waits for its leader before it starts an election: at least this long, and less than twice as long; 500 by default"
    ),
    Flag.withDefault(defaults.electionTimeout)
  ),
  heartbeatIntervalMillis: millisAtLeast("heartbeat", 1).pipe(
    Flag.withDescription("The heartbeat interval, at most half of --election-timeout; 100 by default"),
    Flag.withDefault(defaults.heartbeatInterval)
  ),
  requestTimeoutMillis: millisAtLeast("request-timeout", 1).pipe(
    Flag.withDescription(
      "How long a request waits for a leader, and then for its result; 3000 by default. Keep it above twice --election-timeout, " +
        "so that requests outlast an election"
    ),
    Flag.withDefault(defaults.requestTimeout)
  )
})

// Checks across flags

/** Why the timing flags do not fit together; `undefined` if they do. */
export const validateTiming = (flags: {
  readonly electionTimeoutMillis: number
  readonly heartbeatIntervalMillis: number
}): string | undefined =>
  flags.heartbeatIntervalMillis * 2 <= flags.electionTimeoutMillis
    ? undefined
    : `--heartbeat (${flags.heartbeatIntervalMillis}) must be at most half of --election-timeout (${flags.electionTimeoutMillis})`

/** Why --node-id and --member do not fit together; `undefined` if they do. */
export const validateMembers = (flags: {
  readonly nodeId: string
  readonly members: Readonly<Record<string, string>>
}): string | undefined =>
  Object.hasOwn(flags.members, flags.nodeId)
    ? undefined
    : `--member does not list this node: --node-id is ${flags.nodeId}, the members are ${Object.keys(flags.members).join(", ")}`

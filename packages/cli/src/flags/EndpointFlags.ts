/**
 * The flags of the commands that connect to a cluster: its endpoints and its id, the timeout, and the
 * client's certificate and user.
 *
 * An _endpoint_ is the address of one node. Most commands take HTTP URLs ({@link httpNodes}). `workflows`
 * takes `raft://` addresses of the native client protocol ({@link nativeNodes}).
 *
 * These flags are not in `Flags`, because `effect-raft serve` imports that module, and a node's process
 * should not load the code of the clients.
 */
import { ClusterId } from "@effect-raft/core/Identity"
import { ErrorText } from "@effect-raft/core/unstable"
import * as Config from "effect/Config"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import * as Struct from "effect/Struct"
import * as Flag from "effect/cli/Flag"
import * as ClientEndpoint from "../client/ClientEndpoint.ts"
import { isHttpUrl, millisAtLeast } from "./Flags.ts"
import * as TlsFlags from "./TlsFlags.ts"
import * as UserFlag from "./UserFlag.ts"

/** The first node of `effect-raft up`. */
const defaultEndpoint = "http://127.0.0.1:7101"

const endpointsHelp = `Defaults to the endpoints in EFFECT_RAFT_ENDPOINT, or ${defaultEndpoint}, the first node of \`effect-raft up\``

/** The text of --endpoint, or else of the environment variable. It has no default, and is not parsed yet. */
const givenEndpoints = Flag.String("endpoint").pipe(
  Flag.withAlias("e"),
  Flag.withMetavar("URL[,URL]"),
  Flag.withFallbackConfig(Config.String("EFFECT_RAFT_ENDPOINT"))
)

/** `--endpoint URL[,URL]`, in the order in which they are to be tried. */
export const endpoints = givenEndpoints.pipe(
  Flag.withDefault(defaultEndpoint),
  Flag.withDescription(`The HTTP URL of any node, or of several, separated by commas. ${endpointsHelp}`),
  Flag.mapTryCatch((text) => parseHttpEndpoints(text), ErrorText.messageOf)
)

type Endpoints = readonly [string, ...Array<string>]

const parseHttpEndpoints = (text: string): Endpoints =>
  parseList(text, isHttpUrl, "HTTP addresses, such as http://127.0.0.1:7101")

const parseNativeEndpoints = (text: string): Endpoints =>
  parseList(
    text,
    ClientEndpoint.is,
    "addresses from the nodes' `clients` option, such as raft://127.0.0.1:7201"
  )

/**
 * Splits a list of endpoints at its commas. If one is invalid, this throws an error that says what was
 * `expected`. The error names the invalid endpoint only if there are several, because the CLI already quotes
 * the flag's whole value.
 */
const parseList = (text: string, isValid: (url: string) => boolean, expected: string): Endpoints => {
  const urls = text.split(",").map((part) => part.trim())
  const invalid = urls.find((url) => !isValid(url))
  const [first, ...rest] = urls
  if (first === undefined || invalid !== undefined) {
    throw new Error(rest.length === 0 ? expected : `${expected}, not "${invalid}"`)
  }
  return [first, ...rest]
}

/**
 * The flags of a command that reaches the nodes by their HTTP URLs. Their values form an `Operator.Nodes`.
 */
export const httpNodes = {
  endpoints,
  clusterId: Flag.String("cluster-id").pipe(
    Flag.withMetavar("ID"),
    Flag.withDescription(
      "Use only nodes of the cluster with this id, as in `status --json`. Defaults to EFFECT_RAFT_CLUSTER_ID, or else to the id that the endpoints report, which must be the same for all"
    ),
    Flag.withFallbackConfig(Config.String("EFFECT_RAFT_CLUSTER_ID")),
    Flag.filter(Schema.is(ClusterId), () => "32 hexadecimal digits"),
    Flag.optional,
    Flag.map(Option.getOrUndefined<string>)
  ),
  timeoutMillis: millisAtLeast("timeout", 1).pipe(
    Flag.withDescription("How long to retry, across all endpoints; 10000 by default"),
    Flag.withDefault(10_000)
  ),
  tls: TlsFlags.flags("This client's"),
  user: UserFlag.flag
}

/**
 * Like {@link httpNodes}, but without --user, for a state machine that can be reached only through the native
 * protocol. `effect-raft up` runs no such state machine, so --endpoint has no default.
 */
export const nativeNodes = {
  ...Struct.omit(httpNodes, ["user"]),
  endpoints: givenEndpoints.pipe(
    Flag.withDescription(
      "The client address of any node, or of several, separated by commas: raft://HOST:PORT " +
        "(raft://HOST:PORT/CLUSTER if the cluster's name is not effect-raft). Defaults to the endpoints in EFFECT_RAFT_ENDPOINT"
    ),
    Flag.mapTryCatch(parseNativeEndpoints, ErrorText.messageOf)
  )
}

/**
 * The flags of commands that ask a cluster: its endpoints, the time limit and the client's certificate. They
 * are not in `Flags`, so that the process of a node does not load the clients.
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

const givenEndpoints = Flag.String("endpoint").pipe(
  Flag.withAlias("e"),
  Flag.withMetavar("URL[,URL]"),
  Flag.withFallbackConfig(Config.String("EFFECT_RAFT_ENDPOINT"))
)

const endpointsText = Flag.withDefault(givenEndpoints, defaultEndpoint)

/** `--endpoint URL[,URL]`, in the order in which they are to be tried. */
export const endpoints = endpointsText.pipe(
  Flag.withDescription(`The HTTP URL of any node, or of several, separated by commas. ${endpointsHelp}`),
  Flag.mapTryCatch((text) => parseEndpoints(text), ErrorText.messageOf)
)

type Endpoints = readonly [string, ...Array<string>]

const parseEndpoints = (text: string): Endpoints =>
  parseAll(text, isHttpUrl, "HTTP addresses, such as http://127.0.0.1:7101")

const parseAll = (text: string, isGood: (url: string) => boolean, wanted: string): Endpoints => {
  const urls = text.split(",").map((part) => part.trim())
  const wrong = urls.find((url) => !isGood(url))
  const [first, ...rest] = urls
  if (first === undefined || wrong !== undefined) {
    throw new Error(rest.length === 0 ? wanted : `${wanted}, not "${wrong}"`)
  }
  return [first, ...rest]
}

/** The nodes to ask and the time limit. */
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
 * As {@link httpNodes}, for a state machine that has only the native protocol. `effect-raft up` runs none, so
 * there is no default.
 */
export const nativeNodes = {
  ...Struct.omit(httpNodes, ["user"]),
  endpoints: givenEndpoints.pipe(
    Flag.withDescription(
      "The client address of any node, or of several, separated by commas: raft://HOST:PORT " +
        "(raft://HOST:PORT/CLUSTER if the cluster's name is not effect-raft). Defaults to the endpoints in EFFECT_RAFT_ENDPOINT"
    ),
    Flag.mapTryCatch(
      (text) =>
        parseAll(
          text,
          ClientEndpoint.is,
          "addresses from the nodes' `clients` option, such as raft://127.0.0.1:7201"
        ),
      ErrorText.messageOf
    )
  )
}

/**
 * The options of `NodeRaft`, and Schemas of their types. Node runs TypeScript without checking its types, and a typo would
 * silently leave the default. What a value means is checked where it is used: by the core, the transport or the HTTP server.
 */
import type * as Raft from "@effect-raft/core/Raft"
import { InvalidOptions } from "@effect-raft/core/RaftConfig"
import type * as RaftNode from "@effect-raft/core/RaftNode"
import type { RaftTransport } from "@effect-raft/core/RaftTransport"
import { decodeOption } from "@effect-raft/core/unstable"
import type * as TcpClientServer from "@effect-raft/transport-tcp/TcpClientServer"
import * as Config from "effect/Config"
import * as Effect from "effect/Effect"
import * as Predicate from "effect/Predicate"
import * as Record from "effect/Record"
import * as Schema from "effect/Schema"
import type * as NodeHttp from "../NodeHttp.ts"
import type { Archive } from "./Archived.ts"
import type { Options as AutopilotOptions } from "./autopilot/Service.ts"

/**
 * A node: its place in the cluster, its files and its ports.
 *
 * @category options
 * @since 0.1.0
 */
export interface Options<Http extends string | NodeHttp.Options = string | NodeHttp.Options>
  extends RaftNode.Options, NodeHttp.Security {
  /** The directory of the node's log and snapshots. Created if it does not exist. */
  readonly directory: string
  /** The address at which the node listens for its peers. Default: the address of this node in `members`, or `address`. */
  readonly listen?: string | undefined
  /**
   * The address at which it listens for remote clients, or an object with that address, the advertised one, and limits.
   * Each limit for the memory of all clients is at most a sixteenth of the process's memory by default. Default: none.
   */
  readonly clients?: string | Omit<TcpClientServer.Options, keyof NodeHttp.Security> | undefined
  /** Wraps the transport between the nodes, for example to count or to drop messages. */
  readonly mapTransport?: ((transport: RaftTransport["Service"]) => RaftTransport["Service"]) | undefined
  /**
   * The address at which the node serves the admin API (`Admin.api`: status, probes, metrics, membership, leadership
   * transfer, backup), or an object with more options. With `tls` it uses HTTPS. Default: none.
   */
  readonly http?: Http | undefined
  /**
   * Lets the cluster look after its members (see `Autopilot`): `true`, or an object with a source of members and a delay for stops.
   * With a source, `members` are only those that create the cluster, and a node that is not one of them joins. Default: false.
   */
  readonly autopilot?: boolean | AutopilotOptions | undefined
  /**
   * `Archive.make({ url })` of `@effect-raft/archive`. It archives every write, keeps nodes that have lost their data from creating
   * an empty cluster, and can restore that data. Default: none.
   */
  readonly archive?: Archive | undefined
}

/**
 * The options of `NodeRaft.layerService`: those of `Raft.layer`, and the files and ports of {@link Options}.
 *
 * @category options
 * @since 0.1.0
 */
export interface ServiceOptions<Http extends string | NodeHttp.Options = string | NodeHttp.Options>
  extends
    Raft.Options,
    Pick<
      Options<Http>,
      "autopilot" | "directory" | "http" | "insecure" | "listen" | "mapTransport" | "tls"
    > {}

const text = Schema.optional(Schema.String)
const texts = Schema.optional(Schema.Array(Schema.String))
const count = Schema.optional(Schema.Finite)
const checkedLater = Schema.optional(Schema.Unknown)

const security = {
  tls: Schema.optional(
    Schema.Struct({ certificateFile: Schema.String, keyFile: Schema.String, authorityFile: Schema.String })
  ),
  insecure: Schema.optional(Schema.Boolean)
}

export const client = {
  ...security,
  user: Schema.optional(
    Schema.Struct({
      // The login is sent as `NAME:PASSWORD`, so a colon would end the name.
      name: Schema.String.check(Schema.isPattern(/^[^:]+$/)),
      password: Schema.Union([Schema.String, Schema.Redacted(Schema.String)])
    })
  )
}

const listener = <Fields extends Schema.Struct.Fields>(fields: Fields) =>
  Schema.optional(
    Schema.Union([Schema.String, Schema.Struct({ listen: Schema.String, maxConnections: count, ...fields })])
  )

/** The options that both kinds of nodes have. */
export const service = {
  nodeId: Schema.String,
  members: Schema.optional(Schema.Record(Schema.String, Schema.String)),
  address: text,
  join: checkedLater,
  clusterName: checkedLater,
  groupId: checkedLater,
  preferredLeader: checkedLater,
  config: Schema.optional(Schema.ObjectKeyword),
  attributes: Schema.optional(Schema.ObjectKeyword),
  directory: Schema.String.annotate({ message: "expected the path of the node's data" }),
  autopilot: Schema.optional(Schema.Union([Schema.Boolean, Schema.ObjectKeyword])),
  listen: text,
  http: listener({ url: text, groups: texts, allowedHosts: texts }),
  ...security,
  mapTransport: Schema.optional(Schema.declare(Predicate.isFunction, { expected: "a function" }))
} satisfies Record<keyof ServiceOptions, unknown>

export const node = {
  ...service,
  release: checkedLater,
  exactlyOnce: checkedLater,
  acceptHistory: checkedLater,
  clients: listener({ address: text }),
  archive: Schema.optional(
    Schema.declare(Predicate.hasProperty("~layerOnFiles"), {
      expected: "the result of Archive.make({ url })"
    })
  )
} satisfies Record<keyof Options, unknown>

export const rejectUnknown = (known: ReadonlyArray<string>, options: object) => {
  const option = Object.keys(options).find((name) => !known.includes(name))
  return option === undefined
    ? Effect.void
    : Effect.fail(
        new InvalidOptions({ option, detail: `unknown option; expected one of: ${known.join(", ")}` })
      )
}

export const validate = (schemas: Readonly<Record<string, Schema.Codec<unknown>>>, options: object) =>
  Effect.andThen(
    rejectUnknown(Object.keys(schemas), options),
    Effect.forEach(Object.entries(schemas), ([name, schema]) =>
      decodeOption(name, schema, Reflect.get(options, name))
    )
  )

/**
 * Reads a `Config.Wrap`, like `Config.unwrap`. That function throws at an option that is `undefined`, although the type
 * allows it, and overflows the stack at a plain string.
 */
export const readConfig = (
  wrapped: unknown,
  path: ReadonlyArray<string> = []
): Effect.Effect<unknown, Config.ConfigError | InvalidOptions> => {
  if (Config.isConfig(wrapped)) return wrapped
  if (wrapped === undefined && path.length > 0) return Effect.undefined
  if (Predicate.isObject(wrapped) && Object.getPrototypeOf(wrapped) === Object.prototype)
    return Effect.all(
      Record.map(wrapped as Record<string, unknown>, (each, key) => readConfig(each, [...path, key]))
    )
  const detail = "expected a Config; write a constant as Config.succeed(value), or use NodeRaft.layer"
  return Effect.fail(new InvalidOptions({ option: path.join(".") || "options", detail }))
}

/** Unlike the other errors, that of `user` does not show the value, which may contain a password. */
export const validateClient = ({ user, ...options }: Record<keyof typeof client, unknown>) =>
  Schema.is(client.user)(user)
    ? validate(security, options)
    : Effect.fail(
        new InvalidOptions({
          option: "user",
          detail:
            "invalid value: expected { name, password }, with a name without a colon, and a string or Redacted as password"
        })
      )

/**
 * The types of the options of `NodeRaft`, for callers without a type check. What a value means is checked where it is used:
 * by the core, the transport or the HTTP server.
 */
import { InvalidOptions } from "@effect-raft/core/RaftConfig"
import { decodeOption } from "@effect-raft/core/unstable"
import * as Config from "effect/Config"
import * as Effect from "effect/Effect"
import * as Predicate from "effect/Predicate"
import * as Record from "effect/Record"
import * as Schema from "effect/Schema"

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

export const node = {
  nodeId: Schema.String,
  members: Schema.optional(Schema.Record(Schema.String, Schema.String)),
  address: text,
  join: checkedLater,
  clusterName: checkedLater,
  groupId: checkedLater,
  preferredLeader: checkedLater,
  config: Schema.optional(Schema.ObjectKeyword),
  attributes: Schema.optional(Schema.ObjectKeyword),
  release: checkedLater,
  exactlyOnce: checkedLater,
  acceptHistory: checkedLater,
  directory: Schema.String.annotate({ message: "expected the path of the node's data" }),
  listen: text,
  clients: listener({ address: text }),
  http: listener({ url: text, groups: texts, allowedHosts: texts }),
  ...security,
  mapTransport: Schema.optional(Schema.declare(Predicate.isFunction, { expected: "a function" }))
}

export const validate = (schemas: Readonly<Record<string, Schema.Codec<unknown>>>, options: object) =>
  Effect.forEach(Object.entries(schemas), ([name, schema]) =>
    decodeOption(name, schema, Reflect.get(options, name))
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

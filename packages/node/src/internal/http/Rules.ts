/**
 * Who may send a request to a route. The rules are annotations of an `HttpApi` endpoint, or options of a
 * plain route.
 */
import { CertificateRole } from "@effect-raft/core/CertificateRole"
import { OptionSchema } from "@effect-raft/core/unstable"
import * as Context from "effect/Context"
import * as Schema from "effect/Schema"
import type * as HttpApiEndpoint from "effect/http-api/HttpApiEndpoint"

/**
 * The rules of a route. They are checked before its handler runs.
 *
 * @since 0.1.0
 * @category models
 */
export interface Rules {
  /**
   * The role that a client's certificate needs (docs/guides/operate/tls.md). Without TLS, every client has
   * every role. A route for `reader` must not change anything. A route for `anyone` is a probe: it needs no
   * certificate and is exempt from the connection limit, and its `access` must be set to `open`. Default:
   * `reader` for GET, HEAD and OPTIONS, otherwise `operator`.
   */
  readonly role: CertificateRole | "anyone"
  /**
   * Who may use the route if the state machine has `allow.operate`. `operator`: only those who pass it.
   * `caller`: the handler decides; the machine's methods check `Caller.Current` themselves. `open`: every
   * client with the role. The caller is then not identified, so the handler calls as the node's own process,
   * which skips every `allow`. `layerServer` has no state machine to ask, and checks only the role. Default:
   * `operator`.
   */
  readonly access: "operator" | "caller" | "open"
  /**
   * Whether a page from another site may send the request. Default: true for GET, HEAD and OPTIONS, otherwise
   * false.
   */
  readonly crossSite: boolean
  /**
   * The content types that a body may have; empty for any. Default: for a POST endpoint, those of its
   * payload.
   */
  readonly contentTypes: ReadonlyArray<string>
}

/**
 * The annotation for {@link Rules.role}, on an endpoint, a group or an API.
 *
 * @since 0.1.0
 * @category annotations
 */
export class Role extends Context.Service<Role, Rules["role"]>()("@effect-raft/node/NodeHttp/Role") {}

/**
 * The annotation for {@link Rules.access}, on an endpoint, a group or an API.
 *
 * @since 0.1.0
 * @category annotations
 */
export class Access extends Context.Service<Access, Rules["access"]>()("@effect-raft/node/NodeHttp/Access") {}

/**
 * The annotation for {@link Rules.crossSite}, on an endpoint, a group or an API.
 *
 * @since 0.1.0
 * @category annotations
 */
export class CrossSite extends Context.Service<CrossSite, boolean>()(
  "@effect-raft/node/NodeHttp/CrossSite"
) {}

/**
 * The annotation for a path with one parameter at its end, such as `/files/:name`: the parameter is the whole
 * rest of the path, including slashes.
 *
 * @since 0.1.0
 * @category annotations
 */
export class RestOfPath extends Context.Service<RestOfPath, true>()(
  "@effect-raft/node/NodeHttp/RestOfPath"
) {}

export const rulesSchema = OptionSchema.struct<Partial<Rules>>()({
  role: Schema.optional(Schema.Literals([...CertificateRole.literals, "anyone"])),
  access: Schema.optional(Schema.Literals(["operator", "caller", "open"])),
  crossSite: Schema.optional(Schema.Boolean),
  contentTypes: Schema.optional(Schema.Array(Schema.String))
})

const read: Rules = { role: "reader", access: "operator", crossSite: true, contentTypes: [] }
const change: Rules = { role: "operator", access: "operator", crossSite: false, contentTypes: [] }

/** The rules of a route without annotations, and of a request without a route. */
export const defaultsOf = (method: string): Rules =>
  method === "GET" || method === "HEAD" || method === "OPTIONS" ? read : change

const annotationsSchema = Schema.Struct({
  ...rulesSchema.fields,
  restOfPath: Schema.optional(Schema.Literal(true))
})

/** Throws if an annotation has an unknown value, which the compiler accepts on a group or an API. */
export const ofEndpoint = (
  { method, path, payload }: HttpApiEndpoint.Top,
  annotations: Context.Context<never>
): Rules => {
  const given = {
    role: Context.getOrUndefined(annotations, Role),
    access: Context.getOrUndefined(annotations, Access),
    crossSite: Context.getOrUndefined(annotations, CrossSite),
    restOfPath: Context.getOrUndefined(annotations, RestOfPath)
  }
  OptionSchema.decodeOrThrow(annotationsSchema, given, `(${method} ${path}).annotations`)
  const defaults = defaultsOf(method)
  return {
    role: given.role ?? defaults.role,
    access: given.access ?? defaults.access,
    crossSite: given.crossSite ?? defaults.crossSite,
    // A form can POST without a CORS preflight, but cannot set these types. Other methods always have a
    // preflight.
    contentTypes: method === "POST" ? Array.from(payload.keys()) : []
  }
}

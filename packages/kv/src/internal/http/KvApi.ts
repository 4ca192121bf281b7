/**
 * The declaration of the HTTP API. `KvServer`, the OpenAPI document, the page at `/docs` and the client (`Endpoint`) are made from it.
 */
import { MembershipChange } from "@effect-raft/core/internal/model/Membership"
import { NodeId } from "@effect-raft/core/internal/model/NodeId"
import { Health, Role } from "@effect-raft/core/internal/model/RaftStatus"
import * as Schema from "effect/Schema"
import * as SchemaTransformation from "effect/SchemaTransformation"
import * as HttpApi from "effect/http-api/HttpApi"
import * as HttpApiEndpoint from "effect/http-api/HttpApiEndpoint"
import * as HttpApiGroup from "effect/http-api/HttpApiGroup"
import * as HttpApiSchema from "effect/http-api/HttpApiSchema"
import * as OpenApi from "effect/http-api/OpenApi"
import { Revision } from "../store/Entry.ts"
import * as ApiError from "./ApiError.ts"
import { LeaseGroup } from "./LeaseApi.ts"
import { MachineGroup } from "./MachineApi.ts"
import * as Parameters from "./Parameters.ts"
import { RangeGroup } from "./RangeApi.ts"
import { WatchGroup } from "./WatchApi.ts"

const params = { key: Schema.String.annotate({ description: "1 to 1024 bytes of UTF-8, percent-encoded" }) }

const ifMatch = Schema.optionalKey(
  Parameters.RevisionFromText.annotate({ description: "Only if the current value has this revision" })
)

const PutQuery = Schema.Struct({
  ifMatch,
  ifAbsent: Schema.optionalKey(
    Schema.Literals(["true", "false"]).annotate({ description: "Only if the key does not exist" })
  ),
  lease: Schema.optionalKey(
    Parameters.RevisionFromText.annotate({
      description: "The lease with which the key ends; without it, the key belongs to none from now on"
    })
  )
}).check(
  Schema.makeFilter(({ ifAbsent, ifMatch }) =>
    ifMatch !== undefined && ifAbsent === "true" ? "ifMatch and ifAbsent cannot be used together" : undefined
  )
)

const conditionHeaders = {
  "if-match": Schema.optionalKey(
    Schema.String.annotate({ description: "As ifMatch: the ETag of the value" })
  ),
  "if-none-match": Schema.optionalKey(Schema.String.annotate({ description: "`*`, as ifAbsent" }))
}

/** A revision as an ETag. */
export const etagOf = (revision: number): string => `"${revision}"`

const Bytes = Schema.Uint8Array.pipe(HttpApiSchema.asUint8Array({ contentType: "application/octet-stream" }))

/** Proxies that compress a response add `W/`. */
const ETag = Schema.String.check(Schema.isPattern(/^(W\/)?"[1-9][0-9]{0,15}"$/)).pipe(
  Schema.decodeTo(
    Revision,
    SchemaTransformation.transform({
      decode: (text) => Number(text.replaceAll(/\D/g, "")),
      encode: etagOf
    })
  )
)

const etag = { etag: ETag.annotate({ description: "The revision, in double quotes" }) }

/** The numbers of an `Entry`. */
const entryHeaders = {
  ...etag,
  "create-revision": Parameters.RevisionFromText.annotate({
    description: "The revision of the write that created the key"
  }),
  version: Parameters.RevisionFromText.annotate({
    description: "The number of writes since the key was created"
  }),
  lease: Schema.optionalKey(
    Parameters.RevisionFromText.annotate({ description: "The lease of the key, if it has one" })
  )
}

const put = HttpApiEndpoint.put("put", "/kv/:key", {
  params,
  query: PutQuery,
  headers: conditionHeaders,
  // Any content type is accepted, and the bytes are stored unchanged.
  payload: Bytes,
  success: HttpApiSchema.WithHeaders(Schema.Struct({ revision: Revision }), etag),
  error: ApiError.ofWrites
}).annotate(OpenApi.Summary, "Write a value, optionally with a condition")

const get = HttpApiEndpoint.get("get", "/kv/:key", {
  params,
  query: Parameters.consistency,
  headers: { "if-none-match": Schema.optionalKey(Schema.String) },
  success: HttpApiSchema.WithHeaders(Bytes, entryHeaders),
  error: [ApiError.NotFound, ApiError.Unavailable]
}).annotate(OpenApi.Summary, "Read a value")

const remove = HttpApiEndpoint.delete("delete", "/kv/:key", {
  params,
  query: { ifMatch },
  headers: { "if-match": conditionHeaders["if-match"] },
  success: Schema.Struct({ deleted: Schema.Boolean }),
  error: ApiError.ofWrites
}).annotate(OpenApi.Summary, "Remove a key")

/** One member of the cluster. */
export const MemberStatus = Schema.Struct({
  id: Schema.String,
  /** Its address for other nodes. */
  address: Schema.String,
  /**
   * A voter counts for the majority, a learner does not. While one set of voters replaces another, "joining" are voters only in the new
   * set, and "leaving" only in the old one.
   */
  membership: Schema.Literals(["voter", "learner", "joining", "leaving"]),
  /** The URL of its HTTP API, if known. */
  http: Schema.NullOr(Schema.String),
  /** Its address for native clients, if known. */
  clients: Schema.NullOr(Schema.String),
  /** Why it and this node refuse each other, if they do. */
  refusal: Schema.NullOr(Schema.String)
})

/** The status of a node. */
export const Status = Schema.Struct({
  clusterName: Schema.String,
  /** The cluster's random id; `null` while the node belongs to no cluster. */
  clusterId: Schema.NullOr(Schema.String),
  nodeId: Schema.String,
  role: Role,
  term: Schema.Natural,
  leader: Schema.NullOr(Schema.String),
  commitIndex: Schema.Natural,
  appliedIndex: Schema.Natural,
  lastIndex: Schema.Natural,
  health: Health,
  /** The version of the state machine that the cluster runs. It rises when all nodes have a newer program. */
  machineVersion: Schema.Natural,
  members: Schema.Array(MemberStatus)
}).annotate({ identifier: "Status" })

/** 200: the node knows a leader, is up to date, and its disk works. */
export const Healthy = Schema.Struct({ status: Schema.tag("ok"), leader: Schema.String })

/** 503: the check has failed. */
export const Unhealthy = Schema.Struct({
  status: Schema.tag("unavailable"),
  leader: Schema.NullOr(Schema.String),
  reason: Schema.String
}).pipe(HttpApiSchema.status(503))

/** The answers to probes, which need no certificate. So they say nothing about the cluster. */
export const ProbeOk = Schema.Struct({ status: Schema.tag("ok") })
export const ProbeFailed = Schema.Struct({ status: Schema.tag("unavailable") }).pipe(
  HttpApiSchema.status(503)
)

/** The bytes of a backup (see `Backup` in the core). */
export const backupContentType = "application/vnd.effect-raft.backup"

const status = HttpApiEndpoint.get("status", "/status", { success: Status }).annotate(
  OpenApi.Summary,
  "The status of this node"
)

const health = HttpApiEndpoint.get("health", "/health", { success: Healthy, error: Unhealthy }).annotate(
  OpenApi.Summary,
  "Whether this node knows a leader and is up to date, and its disk works. For load balancers"
)

const livez = HttpApiEndpoint.get("livez", "/livez", { success: ProbeOk, error: ProbeFailed }).annotate(
  OpenApi.Summary,
  "Whether this node runs. If not, restart it"
)

const readyz = HttpApiEndpoint.get("readyz", "/readyz", { success: ProbeOk, error: ProbeFailed }).annotate(
  OpenApi.Summary,
  "Whether this node is healthy and has applied everything that is committed"
)

const metrics = HttpApiEndpoint.get("metrics", "/metrics", {
  success: Schema.String.pipe(
    HttpApiSchema.asText({ contentType: "text/plain; version=0.0.4; charset=utf-8" })
  )
}).annotate(OpenApi.Summary, "Metrics for Prometheus")

const backup = HttpApiEndpoint.get("backup", "/backup", {
  success: HttpApiSchema.StreamUint8Array({ contentType: backupContentType }),
  error: ApiError.Unavailable
}).annotate(
  OpenApi.Summary,
  "A backup of all keys, values and revisions, for `effect-raft restore`. A node makes one at a time"
)

const operationErrors = [
  ApiError.Forbidden,
  ApiError.NotLeader,
  ApiError.OperationRefused,
  ApiError.Unavailable,
  ApiError.OutcomeUnknown
] as const

/** The members of the cluster. */
export const Members = Schema.Struct({ members: Schema.Array(MemberStatus) })

const changeMembership = HttpApiEndpoint.post("changeMembership", "/membership", {
  payload: MembershipChange,
  success: Members,
  error: operationErrors
}).annotate(OpenApi.Summary, "Change the members of the cluster. Returns when the change is committed")

/** Reading and writing keys. */
export class KeysGroup extends HttpApiGroup.make("keys")
  .add(put, get, remove)
  .middleware(ApiError.RefuseBadRequests)
  // With a misspelt condition, a write must not be unconditional.
  .annotate(HttpApi.QueryParseOptions, { onExcessProperty: "error" }) {}

/** The status of the node, and backups. */
export class NodeGroup extends HttpApiGroup.make("node").add(
  status,
  health,
  livez,
  readyz,
  metrics,
  backup
) {}

const transferLeadership = HttpApiEndpoint.post("transferLeadership", "/leadership", {
  payload: Schema.Struct({
    to: Schema.optionalKey(
      NodeId.annotate({ description: "The new leader; by default the voter with the longest log" })
    )
  }),
  success: Schema.Struct({ leader: Schema.String }),
  error: operationErrors
}).annotate(OpenApi.Summary, "Transfer the leadership. Returns the new leader")

/** Changes of the members and of the leader, for operators. */
export class OperatorGroup extends HttpApiGroup.make("operator")
  .add(changeMembership, transferLeadership)
  .middleware(ApiError.RefuseBadRequests) {}

/** The whole API. */
export class KvApi extends HttpApi.make("effect-raft-kv")
  .add(KeysGroup, RangeGroup, WatchGroup, LeaseGroup, NodeGroup, OperatorGroup, MachineGroup)
  .annotateMerge(
    OpenApi.annotations({
      title: "effect-raft key-value store",
      version: "1.0.0",
      description:
        "A linearizable key-value store. Every node answers every request. " +
        "Keys are percent-encoded in the path; slashes need not be.",
      // With a list of security schemes, even an empty one, the page at /docs shows a login.
      transform: (spec) => ({
        ...spec,
        components: { schemas: (spec as OpenApi.OpenAPISpec).components.schemas }
      })
    })
  ) {}

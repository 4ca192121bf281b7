/**
 * Declares the key-value store's HTTP API. The node's server derives its routes, their access rules and the
 * OpenAPI document from this declaration. The routes for single keys are here, and `KeyHandlers` implements
 * them. Those for ranges are in `RangeApi`.
 *
 * The ETag of a value is its revision: the log index of the write that stored it.
 */
import * as NodeHttp from "@effect-raft/node/NodeHttp"
import * as Schema from "effect/Schema"
import * as SchemaTransformation from "effect/SchemaTransformation"
import * as HttpApi from "effect/http-api/HttpApi"
import * as HttpApiEndpoint from "effect/http-api/HttpApiEndpoint"
import * as HttpApiGroup from "effect/http-api/HttpApiGroup"
import * as HttpApiSchema from "effect/http-api/HttpApiSchema"
import * as OpenApi from "effect/http-api/OpenApi"
import { Revision } from "../store/Entry.ts"
import * as ApiError from "./ApiError.ts"
import * as Parameters from "./Parameters.ts"
import { RangeGroup } from "./RangeApi.ts"
import { LeaseId } from "../store/LeaseId.ts"

/** The parameter in the path of `/kv/{key}`. */
const keyParams = {
  key: Schema.String.annotate({ description: "1 to 4096 bytes, percent-encoded" }).check(
    Schema.makeFilter((key: string) =>
      key === "." || key === ".."
        ? `the key "${key}" cannot be in a path, because URL libraries remove it: write it as a JSON string, with keys=json`
        : undefined
    )
  )
}

const IfMatchParameter = Schema.optionalKey(
  Parameters.RevisionFromText.annotate({ description: "Only if the current value has this revision" })
)

const PutQuery = Schema.Struct({
  ...Parameters.keys,
  ifMatch: IfMatchParameter,
  ifAbsent: Schema.optionalKey(
    Schema.Literals(["true", "false"]).annotate({ description: "Only if the key does not exist" })
  ),
  lease: Schema.optionalKey(
    LeaseId.pipe(
      Schema.annotateEncoded({
        description: "The lease to attach the key to; if omitted, the key is detached from any lease"
      })
    )
  )
}).check(
  Schema.makeFilter(({ ifAbsent, ifMatch }) =>
    ifMatch !== undefined && ifAbsent === "true" ? "ifMatch and ifAbsent cannot be used together" : undefined
  )
)

/** The conditions of a write as standard HTTP headers. `KeyHandlers` parses them. */
const conditionHeaders = {
  "if-match": Schema.optionalKey(
    Schema.String.annotate({ description: "Like ifMatch: the ETag of the value" })
  ),
  "if-none-match": Schema.optionalKey(
    Schema.String.annotate({ description: "`*`: only if the key does not exist" })
  )
}

export const etagOf = (revision: number): string => `"${revision}"`

const Bytes = Schema.Uint8Array.pipe(HttpApiSchema.asUint8Array({ contentType: "application/octet-stream" }))

/**
 * The header `ETag` of a response. A client that decodes it must also accept a weak ETag such as `W/"17"`,
 * because proxies that compress a response add that prefix.
 */
const ETag = Schema.String.check(Schema.isPattern(/^(W\/)?"[1-9][0-9]{0,15}"$/)).pipe(
  Schema.decodeTo(
    Revision,
    SchemaTransformation.transform({
      decode: (text) => Number(text.replaceAll(/\D/g, "")),
      encode: etagOf
    })
  )
)

const etagHeader = { etag: ETag.annotate({ description: "The revision, in double quotes" }) }

/** The metadata of an entry. It is sent in headers, because the body is the raw value. */
const entryHeaders = {
  ...etagHeader,
  "create-revision": Parameters.RevisionFromText.annotate({
    description: "The revision of the write that created the key"
  }),
  version: Parameters.RevisionFromText.annotate({
    description: "The number of writes since the key was created"
  }),
  lease: Schema.optionalKey(
    LeaseId.pipe(Schema.annotateEncoded({ description: "The lease of the key, if it has one" }))
  )
}

const put = HttpApiEndpoint.put("put", "/kv/:key", {
  params: keyParams,
  query: PutQuery,
  headers: conditionHeaders,
  // Any content type is accepted, and the bytes are stored unchanged.
  payload: Bytes,
  success: HttpApiSchema.WithHeaders(Schema.Struct({ revision: Revision }), etagHeader),
  error: ApiError.ofWrites
})
  .annotate(OpenApi.Summary, "Write a value, optionally with a condition")
  .annotate(NodeHttp.Role, "writer")

const get = HttpApiEndpoint.get("get", "/kv/:key", {
  params: keyParams,
  query: { ...Parameters.keys, ...Parameters.consistency },
  headers: { "if-none-match": Schema.optionalKey(Schema.String) },
  success: HttpApiSchema.WithHeaders(Bytes, entryHeaders),
  error: [ApiError.NotFound, ApiError.Unavailable]
}).annotate(OpenApi.Summary, "Read a value")

const remove = HttpApiEndpoint.delete("delete", "/kv/:key", {
  params: keyParams,
  query: { ...Parameters.keys, ifMatch: IfMatchParameter },
  headers: conditionHeaders,
  success: Schema.Struct({ deleted: Schema.Boolean }),
  error: ApiError.ofWrites
})
  .annotate(OpenApi.Summary, "Remove a key")
  .annotate(NodeHttp.Role, "writer")

/** The routes for single keys. `RestOfPath` lets the key in the path contain slashes. */
class KeysGroup extends HttpApiGroup.make("keys")
  .add(put, get, remove)
  .annotate(NodeHttp.RestOfPath, true)
  .middleware(ApiError.RefuseBadRequests)
  // Refuse unknown query parameters. If they were ignored, a misspelt condition would turn a conditional
  // write into an unconditional one.
  .annotate(HttpApi.QueryParseOptions, { onExcessProperty: "error" }) {}

/**
 * The routes of the store: `/kv/{key}`, `/kv` and `/history`.
 *
 * @since 0.1.0
 * @category api
 */
export class KvApi extends HttpApi.make("effect-raft-kv")
  .add(KeysGroup, RangeGroup)
  // The routes are not only for operators: each call is checked against the permissions of its caller.
  .annotate(NodeHttp.Access, "caller")
  .annotate(
    OpenApi.Description,
    "A linearizable key-value store. Every node answers every request. Keys are percent-encoded in the path; slashes need not be."
  ) {}

/**
 * The declaration of the HTTP API. The routes, their rules and the OpenAPI document are made from it.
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

const params = {
  key: Schema.String.annotate({ description: "1 to 4096 bytes, percent-encoded" }).check(
    Schema.makeFilter((key: string) =>
      key === "." || key === ".."
        ? `the key "${key}" cannot be in a path, because URL libraries remove it: write it as a JSON string, with keys=json`
        : undefined
    )
  )
}

const ifMatch = Schema.optionalKey(
  Parameters.RevisionFromText.annotate({ description: "Only if the current value has this revision" })
)

const PutQuery = Schema.Struct({
  ...Parameters.keys,
  ifMatch,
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

const conditionHeaders = {
  "if-match": Schema.optionalKey(
    Schema.String.annotate({ description: "Like ifMatch: the ETag of the value" })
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
    LeaseId.pipe(Schema.annotateEncoded({ description: "The lease of the key, if it has one" }))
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
})
  .annotate(OpenApi.Summary, "Write a value, optionally with a condition")
  .annotate(NodeHttp.Role, "writer")

const get = HttpApiEndpoint.get("get", "/kv/:key", {
  params,
  query: { ...Parameters.keys, ...Parameters.consistency },
  headers: { "if-none-match": Schema.optionalKey(Schema.String) },
  success: HttpApiSchema.WithHeaders(Bytes, entryHeaders),
  error: [ApiError.NotFound, ApiError.Unavailable]
}).annotate(OpenApi.Summary, "Read a value")

const remove = HttpApiEndpoint.delete("delete", "/kv/:key", {
  params,
  query: { ...Parameters.keys, ifMatch },
  headers: { "if-match": conditionHeaders["if-match"] },
  success: Schema.Struct({ deleted: Schema.Boolean }),
  error: ApiError.ofWrites
})
  .annotate(OpenApi.Summary, "Remove a key")
  .annotate(NodeHttp.Role, "writer")

/** Reading and writing keys. */
class KeysGroup extends HttpApiGroup.make("keys")
  .add(put, get, remove)
  .annotate(NodeHttp.RestOfPath, true)
  .middleware(ApiError.RefuseBadRequests)
  // With a misspelt condition, a write must not be unconditional.
  .annotate(HttpApi.QueryParseOptions, { onExcessProperty: "error" }) {}

/**
 * The routes of the store: `/kv/{key}`, `/kv` and `/history`.
 *
 * @since 0.1.0
 * @category api
 */
export class KvApi extends HttpApi.make("effect-raft-kv")
  .add(KeysGroup, RangeGroup)
  .annotate(NodeHttp.Access, "caller")
  .annotate(
    OpenApi.Description,
    "A linearizable key-value store. Every node answers every request. Keys are percent-encoded in the path; slashes need not be."
  ) {}

/** The routes of leases. */
import * as NodeHttp from "@effect-raft/node/NodeHttp"
import * as Schema from "effect/Schema"
import * as HttpApi from "effect/http-api/HttpApi"
import * as HttpApiEndpoint from "effect/http-api/HttpApiEndpoint"
import * as HttpApiGroup from "effect/http-api/HttpApiGroup"
import * as OpenApi from "effect/http-api/OpenApi"
import { LeaseId } from "../store/LeaseId.ts"
import * as ApiError from "./ApiError.ts"

const params = {
  lease: LeaseId.pipe(Schema.annotateEncoded({ description: "The id of the lease, in hexadecimal" }))
}
const success = Schema.Struct({ lease: LeaseId })

const grant = HttpApiEndpoint.post("grant", "/leases", {
  payload: Schema.Struct({
    ttlMillis: Schema.Int.annotate({
      description:
        "How long the lease lasts after it was granted or renewed, not counting time without a leader: from a second to 285 years"
    })
  }),
  success,
  error: ApiError.ofWrites
})
  .annotate(OpenApi.Summary, "Grant a lease. Keys that are written with its id are deleted when it ends")
  .annotate(NodeHttp.Role, "writer")

const list = HttpApiEndpoint.get("list", "/leases", {
  success: Schema.Struct({ leases: Schema.Array(LeaseId) }),
  error: ApiError.Unavailable
}).annotate(OpenApi.Summary, "The ids of all leases, the oldest first")

const show = HttpApiEndpoint.get("show", "/leases/:lease", {
  params,
  success: Schema.Struct({
    lease: LeaseId,
    ttlMillis: Schema.Natural,
    remainingMillis: Schema.Finite.annotate({
      description:
        "The time until the lease expires if it is not renewed, by the clock of the node that answers"
    }),
    keys: Schema.Array(Schema.String)
  }),
  error: [ApiError.LeaseNotFound, ApiError.Unavailable]
}).annotate(OpenApi.Summary, "The duration, the remaining time and the keys of a lease")

const renew = HttpApiEndpoint.put("renew", "/leases/:lease", {
  params,
  success,
  error: ApiError.ofWrites
})
  .annotate(OpenApi.Summary, "Renew a lease: its time begins again")
  .annotate(NodeHttp.Role, "writer")

const revoke = HttpApiEndpoint.delete("revoke", "/leases/:lease", {
  params,
  success,
  error: ApiError.ofWrites
})
  .annotate(OpenApi.Summary, "End a lease, and delete its keys")
  .annotate(NodeHttp.Role, "writer")

/** Leases, which delete their keys when the process that holds them exits. */
export class LeaseGroup extends HttpApiGroup.make("leases")
  .add(grant, list, show, renew, revoke)
  .middleware(ApiError.RefuseBadRequests)
  .annotate(HttpApi.QueryParseOptions, { onExcessProperty: "error" }) {}

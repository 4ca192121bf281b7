/**
 * The routes on which `KvHttp.layerClient` uses the state machine: commands, queries and subscriptions in their binary form. So it can do everything that a
 * native client can. For people and other languages there are the routes with JSON.
 */
import * as NodeHttp from "@effect-raft/node/NodeHttp"
import * as Schema from "effect/Schema"
import * as HttpApiEndpoint from "effect/http-api/HttpApiEndpoint"
import * as HttpApiGroup from "effect/http-api/HttpApiGroup"
import * as HttpApiSchema from "effect/http-api/HttpApiSchema"
import * as OpenApi from "effect/http-api/OpenApi"
import * as ApiError from "./ApiError.ts"
import * as Parameters from "./Parameters.ts"

export const contentType = "application/octet-stream"

const Bytes = Schema.Uint8Array.pipe(HttpApiSchema.asUint8Array({ contentType }))

const propose = HttpApiEndpoint.post("propose", "/machine/command", {
  payload: Bytes,
  success: Bytes,
  error: ApiError.ofWrites
})
  .annotate(OpenApi.Summary, "Apply a command")
  .annotate(NodeHttp.Role, "writer")

const ask = HttpApiEndpoint.post("ask", "/machine/query", {
  query: Parameters.consistency,
  payload: Bytes,
  success: Bytes,
  error: ApiError.Unavailable
})
  .annotate(OpenApi.Summary, "Read the state")
  .annotate(NodeHttp.Role, "reader")

const subscribe = HttpApiEndpoint.post("subscribe", "/machine/subscription", {
  payload: Bytes,
  success: HttpApiSchema.StreamUint8Array({ contentType })
})
  .annotate(OpenApi.Summary, "Follow the state")
  .annotate(NodeHttp.Role, "reader")

export class MachineGroup extends HttpApiGroup.make("machine")
  .add(propose, ask, subscribe)
  .middleware(ApiError.RefuseBadRequests)
  .annotate(
    OpenApi.Description,
    "The binary form that the Effect client uses. Other clients use the other routes"
  ) {}

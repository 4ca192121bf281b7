/** The HTTP API of a node, and where the nodes are. */
import { Schema } from "effect"
import { HttpApi, HttpApiEndpoint, HttpApiGroup } from "effect/http-api"
import { Message } from "./Partition.ts"

export const members = { n1: "127.0.0.1:7001", n2: "127.0.0.1:7002", n3: "127.0.0.1:7003" }
export const httpPorts = { n1: 7101, n2: 7102, n3: 7103 }
export const NodeId = Schema.Literals(["n1", "n2", "n3"])

export const PartitionName = Schema.Literals(["orders", "payments", "emails"])

export class Unavailable extends Schema.TaggedError<Unavailable>()(
  "Unavailable",
  { message: Schema.String },
  { httpApiStatus: 503 }
) {}

const params = { partition: PartitionName }

export const api = HttpApi.make("log").add(
  HttpApiGroup.make("log").add(
    // Returns the message's offset, or `null` if its producer has already published a later message.
    HttpApiEndpoint.post("publish", "/:partition", {
      params,
      payload: Message,
      success: Schema.NullOr(Schema.Int),
      error: Unavailable
    }),
    // Returns the bodies of the messages, starting at the offset `from`.
    HttpApiEndpoint.get("consume", "/:partition", {
      params,
      query: { from: Schema.Natural },
      success: Schema.Array(Schema.String),
      error: Unavailable
    }),
    HttpApiEndpoint.get("status", "/:partition/status", {
      params,
      success: Schema.Struct({ leader: Schema.NullOr(Schema.String), health: Schema.String })
    })
  )
)

/**
 * Declares the two routes of the HTTP API that return several entries as JSON: `GET /kv` lists a range of
 * keys, and `GET /history` lists the recent changes of one key. They are part of `KvApi`, and `RangeHandlers`
 * implements them.
 */
import * as Schema from "effect/Schema"
import * as HttpApi from "effect/http-api/HttpApi"
import * as HttpApiEndpoint from "effect/http-api/HttpApiEndpoint"
import * as HttpApiGroup from "effect/http-api/HttpApiGroup"
import * as OpenApi from "effect/http-api/OpenApi"
import * as ApiError from "./ApiError.ts"
import { JsonEntry } from "./JsonEntry.ts"
import * as Parameters from "./Parameters.ts"

const flag = (description: string) =>
  Schema.optionalKey(Schema.Literals(["true", "false"]).annotate({ description }))

export const RangeResult = Schema.Struct({
  /** The revision of the state that was read. */
  revision: Schema.Natural,
  entries: Schema.Array(JsonEntry),
  /** The number of keys in the whole range, including those that are not in `entries`. */
  count: Schema.Natural,
  /** The query parameters that select the rest of the range; `null` if no entries are left. */
  next: Schema.NullOr(
    Schema.Struct({ from: Schema.String, to: Schema.optionalKey(Schema.String), ...Parameters.keys })
  )
})

export const HistoryResult = Schema.Struct({
  /** The revision of the state that was read. Later changes are not included. */
  revision: Schema.Natural,
  /** `entry` is `null` for a deletion. */
  changes: Schema.Array(Schema.Struct({ revision: Schema.Natural, entry: Schema.NullOr(JsonEntry) }))
})

const list = HttpApiEndpoint.get("list", "/kv", {
  query: Schema.Struct({
    ...Parameters.range,
    limit: Schema.optionalKey(
      Parameters.CountFromText.annotate({
        description: "The maximum number of entries; 10000 is both the default and the upper limit"
      })
    ),
    revision: Schema.optionalKey(
      Parameters.StateRevisionFromText.annotate({
        description: "Read the state at this revision, if the node still has it"
      })
    ),
    maxValueBytes: Schema.optionalKey(
      Parameters.CountFromText.annotate({
        description: "Truncate each value to this many bytes; text is cut at a character boundary"
      })
    ),
    keysOnly: flag("Leave the values empty"),
    countOnly: flag("Only count the keys"),
    ...Parameters.values
  }).check(Schema.makeFilter(Parameters.validateRange)),
  success: RangeResult,
  error: [ApiError.Compacted, ApiError.Unavailable]
}).annotate(
  OpenApi.Summary,
  "Read a range in key order. If there are more entries, `next` has the parameters to fetch them"
)

const history = HttpApiEndpoint.get("history", "/history", {
  query: Schema.Struct({
    key: Schema.String,
    after: Schema.optionalKey(
      Parameters.StateRevisionFromText.annotate({ description: "Only the changes after this revision" })
    ),
    ...Parameters.keys,
    ...Parameters.values
  }).check(Schema.makeFilter(({ key, ...encoding }) => Parameters.validateKeyEncoding(key, encoding))),
  success: HistoryResult,
  error: ApiError.Unavailable
}).annotate(OpenApi.Summary, "The recent changes to a key that this node still has, oldest first")

/** Like the routes for single keys, these refuse unknown query parameters. */
export class RangeGroup extends HttpApiGroup.make("ranges")
  .add(list, history)
  .middleware(ApiError.RefuseBadRequests)
  .annotate(HttpApi.QueryParseOptions, { onExcessProperty: "error" }) {}

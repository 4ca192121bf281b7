/** The routes of ranges and transactions. */
import * as NodeHttp from "@effect-raft/node/NodeHttp"
import * as Schema from "effect/Schema"
import * as HttpApi from "effect/http-api/HttpApi"
import * as HttpApiEndpoint from "effect/http-api/HttpApiEndpoint"
import * as HttpApiGroup from "effect/http-api/HttpApiGroup"
import * as OpenApi from "effect/http-api/OpenApi"
import * as ApiError from "./ApiError.ts"
import * as JsonTxn from "./JsonTxn.ts"
import * as Parameters from "./Parameters.ts"

const flag = (description: string) =>
  Schema.optionalKey(Schema.Literals(["true", "false"]).annotate({ description }))

const list = HttpApiEndpoint.get("list", "/kv", {
  query: Schema.Struct({
    ...Parameters.range,
    limit: Schema.optionalKey(
      Parameters.CountFromText.annotate({
        description: "The most entries; 10000 by default and at most"
      })
    ),
    revision: Schema.optionalKey(
      Parameters.StateRevisionFromText.annotate({
        description: "Read the state at this revision, if the node still has it"
      })
    ),
    maxValueBytes: Schema.optionalKey(
      Parameters.CountFromText.annotate({
        description: "Leave out what follows the first bytes of a value; text is cut between two characters"
      })
    ),
    keysOnly: flag("Leave the values empty"),
    countOnly: flag("Only count the keys"),
    ...Parameters.values
  }).check(Schema.makeFilter(Parameters.rangeMistake)),
  success: JsonTxn.RangeResult,
  error: [ApiError.Compacted, ApiError.Unavailable]
}).annotate(
  OpenApi.Summary,
  "Read a range in the order of its keys. If there are more entries, `next` has the parameters for them"
)

const removeAll = HttpApiEndpoint.delete("removeAll", "/kv", {
  query: Schema.Struct({ ...Parameters.range, all: flag("Needed if `prefix` or `from` is empty") }).check(
    Schema.makeFilter((range) =>
      (range.prefix ?? range.from ?? range.to) === undefined
        ? "give prefix, or from and to"
        : (Parameters.rangeMistake(range) ?? Parameters.deletionMistake(range, range.all === "true"))
    )
  ),
  success: Schema.Struct({ deleted: Schema.Natural }),
  error: ApiError.ofWrites
})
  .annotate(
    OpenApi.Summary,
    "Remove the keys of a range, and return their number. More than some thousand are removed in several steps"
  )
  .annotate(NodeHttp.Role, "writer")

const txn = HttpApiEndpoint.post("txn", "/txn", {
  query: Parameters.values,
  payload: JsonTxn.schemas.base64,
  success: JsonTxn.Outcome,
  error: ApiError.ofWrites
})
  .annotateMerge(
    OpenApi.annotations({
      summary: "Apply operations together, depending on comparisons",
      description:
        "If all comparisons in `if` hold, the operations in `then` are applied, otherwise those in `else`. A comparison names keys and one of `value`, " +
        "`revision`, `createRevision`, `version` and `lease`, and a `relation`, which is `=` by default. A key that does not exist has 0 in all " +
        'numbers. An operation is a `put`, `get`, `delete` or `txn`. A `delete` with an empty `prefix` or `from` needs `"all": true`. A transaction can write a key once, and has at most 128 operations in each branch.'
    })
  )
  .annotate(NodeHttp.Role, "writer")

/** Several keys at once. */
export class RangeGroup extends HttpApiGroup.make("ranges")
  .add(list, removeAll, txn)
  .middleware(ApiError.RefuseBadRequests)
  .annotate(HttpApi.QueryParseOptions, { onExcessProperty: "error" }) {}

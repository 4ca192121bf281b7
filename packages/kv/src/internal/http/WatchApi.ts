/** The route on which browsers and `curl` follow changes. */
import * as Schema from "effect/Schema"
import * as HttpApi from "effect/http-api/HttpApi"
import * as HttpApiEndpoint from "effect/http-api/HttpApiEndpoint"
import * as HttpApiGroup from "effect/http-api/HttpApiGroup"
import * as HttpApiSchema from "effect/http-api/HttpApiSchema"
import * as OpenApi from "effect/http-api/OpenApi"
import * as KeyRange from "../store/KeyRange.ts"
import * as ApiError from "./ApiError.ts"
import * as Parameters from "./Parameters.ts"

const watch = HttpApiEndpoint.get("watch", "/watch", {
  query: Schema.Struct({
    key: Schema.optionalKey(Schema.String.annotate({ description: "Only this key" })),
    ...Parameters.range,
    after: Schema.optionalKey(
      Parameters.Position.annotate({
        description:
          "Send the changes after this revision or id of an event; by default those after the request"
      })
    ),
    ...Parameters.values
  }).check(
    Schema.makeFilter(({ key, ...range }) =>
      key !== undefined && (range.prefix ?? range.from ?? range.to) !== undefined
        ? "key cannot be used together with prefix, from and to"
        : (Parameters.rangeMistake(range) ??
          Parameters.formMistake(key, range) ??
          KeyRange.mistakeIn(key === undefined ? Parameters.rangeOf(range) : Parameters.keyOf(key, range)))
    )
  ),
  headers: {
    "last-event-id": Schema.optionalKey(
      Parameters.Position.annotate({
        description: "The id of the last event that was received. A browser sends it when it connects again"
      })
    )
  },
  success: HttpApiSchema.StreamUint8Array({ contentType: "text/event-stream" })
}).annotateMerge(
  OpenApi.annotations({
    summary: "Follow the changes of a range, as server-sent events",
    description:
      'The id of an event is `REVISION@CLUSTER`. The data are `{"revision":N,"changes":[…]}` with all changes of this revision: `{"put":entry}` or ' +
      '`{"delete":{"key":key}}`. If the node does not have all changes after the requested revision, or that is of another cluster, the event `reset` has all entries ' +
      'instead: `{"revision":N,"entries":[…]}`. They replace everything that was received before. The response ends when the node has ' +
      "no leader or stops; then a browser connects again by itself, and continues where it was. Other clients send the last id as `after`."
  })
)

/** Watches of ranges. */
export class WatchGroup extends HttpApiGroup.make("watches")
  .add(watch)
  .middleware(ApiError.RefuseBadRequests)
  .annotate(HttpApi.QueryParseOptions, { onExcessProperty: "error" }) {}

/**
 * The messages between the benchmark (`LoadRun.ts`) and its load generator (`LoadGenerator.ts`). Each message
 * is one line of JSON. The benchmark sends a `LoadSpec`, and the generator answers with `LoadProgress`
 * messages.
 *
 * The generator is a process of its own, so that its CPU time, its memory and its garbage collections can be
 * told apart from the benchmark's.
 */
import * as Schema from "effect/Schema"

/**
 * What the clients do. Three of the names need an explanation:
 *
 * - "mix 90:10" sends nine linearizable reads for each put.
 * - "fill" writes every key once and then ends, without measuring anything.
 * - "kubernetes txn" puts a key in a conditional transaction. It needs the protocol "etcd".
 */
export const operations = ["put", "linearizable get", "mix 90:10", "fill", "kubernetes txn"] as const
export const Operation = Schema.Literals(operations)
export type Operation = typeof Operation.Type

/** One load. Each of its clients sends its next operation as soon as the previous one is answered. */
export const LoadSpec = Schema.Struct({
  /**
   * "etcd" is etcd's gRPC API and "gateway" its JSON gateway. "http" is our HTTP API, and "native" the
   * protocol of our own client.
   */
  protocol: Schema.Literals(["etcd", "gateway", "http", "native"]),
  /**
   * The addresses of the servers, in the order in which they are tried. "http" and "gateway" use only the
   * first.
   */
  endpoints: Schema.Array(Schema.String),
  operation: Operation,
  clients: Schema.Int,
  /**
   * The number of instances of the client library among which the clients are divided. Default: 1. An
   * instance of our native client has one connection. An instance of the gRPC client has one for every 32 of
   * its clients, and at most 8.
   */
  connections: Schema.optionalKey(Schema.Int),
  /**
   * If set, an extra operation begins at this interval, even while all clients are waiting for answers. The
   * failover scenario uses it.
   */
  paceMillis: Schema.optionalKey(Schema.Finite),
  /** Overrides the `exactlyOnce` of our native client. */
  exactlyOnce: Schema.optionalKey(Schema.Boolean),
  /** Overrides the `stallTimeout` of our native client. */
  stallTimeoutMillis: Schema.optionalKey(Schema.Finite),
  valueBytes: Schema.Int,
  /** If set, the sizes of the measured writes are spread evenly between `valueBytes` and this. */
  maxValueBytes: Schema.optionalKey(Schema.Int),
  /** The number of different keys. A load that reads them writes them all first. */
  keys: Schema.Int,
  /** How long the measurement lasts, not counting the warm-up that comes before it. */
  seconds: Schema.Finite,
  warmUpSeconds: Schema.Finite
})
export type LoadSpec = typeof LoadSpec.Type

/**
 * What the load generator reports: `Begun` when the warm-up is over, and `Done` or `Failed` at the end.
 * `figures` are the measurements by name, and `operations` counts the measured operations that succeeded.
 */
export const LoadProgress = Schema.Union([
  Schema.TaggedStruct("Begun", {}),
  Schema.TaggedStruct("Done", {
    figures: Schema.Record(Schema.String, Schema.Finite),
    operations: Schema.Int
  }),
  Schema.TaggedStruct("Failed", { message: Schema.String })
])
export type LoadProgress = typeof LoadProgress.Type

export const SpecLine = Schema.fromJsonString(LoadSpec)
export const ProgressLine = Schema.fromJsonString(LoadProgress)

/**
 * What the load generator is told, and what it answers: one line of JSON each way. It is a process of its
 * own, so that its CPU time, its memory and its garbage are told apart from the bench's.
 */
import * as Schema from "effect/Schema"

/**
 * What the clients do. A mix is nine reads to one put; a fill writes every key once and ends. Only etcd's API
 * has the transaction.
 */
export const operations = ["put", "linearizable get", "mix 90:10", "fill", "kubernetes txn"] as const
export const Operation = Schema.Literals(operations)
export type Operation = typeof Operation.Type

export const LoadSpec = Schema.Struct({
  /** "http" and "gateway" are in `PlainHttp.ts`. */
  protocol: Schema.Literals(["etcd", "gateway", "http", "native"]),
  /** Where the clients connect, the first before the others. */
  endpoints: Schema.Array(Schema.String),
  operation: Operation,
  clients: Schema.Int,
  /**
   * The clients are divided among this many instances of the client library; 1 by default. An instance of
   * ours has one connection. One of etcd has a connection for every 32 of its clients, at most 8.
   */
  connections: Schema.optionalKey(Schema.Int),
  /** Beside the clients one more operation begins this often. */
  paceMillis: Schema.optionalKey(Schema.Finite),
  /** Replaces the default of our native client. */
  stallTimeoutMillis: Schema.optionalKey(Schema.Finite),
  valueBytes: Schema.Int,
  /** With it, the sizes of the measured writes are spread evenly from `valueBytes` to this. */
  maxValueBytes: Schema.optionalKey(Schema.Int),
  /** How many keys there are. Reads find all of them written. */
  keys: Schema.Int,
  seconds: Schema.Finite,
  warmUpSeconds: Schema.Finite
})
export type LoadSpec = typeof LoadSpec.Type

/** What the load generator says: that its warm-up is over, and at the end what came out. */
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

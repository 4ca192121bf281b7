/**
 * One measurement: scenario, subject, case and figures. A measurement is one line of JSON, so that runs of
 * different days and machines can be put side by side by any tool.
 */
import * as Schema from "effect/Schema"

/** What is varied: the operation, how many clients, how large the values. */
export const Case = Schema.Record(Schema.String, Schema.Union([Schema.String, Schema.Finite]))
export type Case = typeof Case.Type

export const Measurement = Schema.Struct({
  scenario: Schema.String,
  /** The measured subject: "effect-raft", "etcd", "bare loop". */
  subject: Schema.String,
  case: Case,
  /** The flags on the command line of the servers' Node, where a scenario varies them. */
  nodeFlags: Schema.optionalKey(Schema.String),
  /** Which run, from 1. Each run starts its own servers, on empty directories. */
  run: Schema.Int,
  /** Which repetition within its run, from 1. The subjects take turns within a round. */
  round: Schema.Int,
  /** Units stand in the names: `p50Millis`, `serverCpuMicrosPerOp`. */
  figures: Schema.Record(Schema.String, Schema.Finite),
  /** Processes that were ready to run on this machine, over the last minute (Unix load). */
  machineLoad: Schema.Finite
})
export type Measurement = typeof Measurement.Type

/** The measurement as one line of JSON. Further digits would be noise. */
export const encodeLine = (measurement: Measurement): string =>
  JSON.stringify(measurement, (_, value: unknown) =>
    typeof value === "number" && !Number.isInteger(value) ? Number(value.toPrecision(5)) : value
  )

export const decodeLine = Schema.decodeEffect(Schema.fromJsonString(Measurement))

/** The measurements of one subject in one case. */
export const select = (all: ReadonlyArray<Measurement>, subject: string, varied: Case) =>
  all.filter((one) => one.subject === subject && describe(one.case) === describe(varied))

/** Names a case for people: "operation put, clients 64". */
export const describe = (varied: Case): string =>
  Object.entries(varied)
    .map(([name, value]) => `${name} ${value}`)
    .join(", ")

/**
 * The record in which every benchmark reports its results. A measurement is written as one line of JSON, so
 * that any tool can compare results from different days and hosts. The lines in `docs/measurements` have this
 * format, so its field names must not change.
 *
 * The terms of the benchmark:
 *
 * - A **scenario** is one benchmark that `pnpm bench` can run, such as `compare`.
 * - A **subject** is a system that is measured, such as effect-raft or etcd.
 * - A **case** is the set of parameters under which it is measured, such as puts from 64 clients.
 * - A **figure** is one named number that was measured, such as `p99Millis`.
 * - A **run** is one execution of a scenario. It starts its own servers, on empty directories.
 * - A **round** is one repetition within a run. In each round, the subjects take turns.
 *
 * A measurement holds the figures of one subject, in one case, in one round.
 */
import * as Schema from "effect/Schema"

/** The parameters of a measurement, such as `{ operation: "put", clients: 64 }`. */
export const Case = Schema.Record(Schema.String, Schema.Union([Schema.String, Schema.Finite]))
export type Case = typeof Case.Type

export const Measurement = Schema.Struct({
  scenario: Schema.String,
  /** For example "effect-raft" or "etcd". The scenario `compare` calls this checkout "now". */
  subject: Schema.String,
  case: Case,
  /** The commit of effect-raft that was measured, if git could tell; see `Commit.ts`. */
  commit: Schema.optionalKey(Schema.String),
  /** The number of the run, from 1. */
  run: Schema.Int,
  /** The number of the round within its run, from 1. */
  round: Schema.Int,
  /** The name of a figure includes its unit: `p50Millis`, `serverCpuMicrosPerOp`. */
  figures: Schema.Record(Schema.String, Schema.Finite),
  /** The host's one-minute load average at the time when the measurement was reported. */
  machineLoad: Schema.Finite
})
export type Measurement = typeof Measurement.Type

/** Encodes a measurement as one line of JSON. Fractions keep five significant digits; more would be noise. */
export const encodeLine = (measurement: Measurement): string =>
  JSON.stringify(measurement, (_, value: unknown) =>
    typeof value === "number" && !Number.isInteger(value) ? Number(value.toPrecision(5)) : value
  )

export const decodeLine = Schema.decodeEffect(Schema.fromJsonString(Measurement))

/**
 * Returns the measurements of one subject in one case. Cases are compared by their description, so the order
 * of their fields matters.
 */
export const select = (measurements: ReadonlyArray<Measurement>, subject: string, wanted: Case) =>
  measurements.filter(
    (measurement) => measurement.subject === subject && describe(measurement.case) === describe(wanted)
  )

/** Describes a case as "operation put, clients 64". Tables show this text, and `--only` searches it. */
export const describe = (measured: Case): string =>
  Object.entries(measured)
    .map(([name, value]) => `${name} ${value}`)
    .join(", ")

/** How a program that runs for months waits for a condition, and outlasts outages and restores. */
import { Effect, type Layer, Option, Schedule, Stream } from "effect"
import { RaftError } from "@effect-raft/core/RaftError"

const everySecond = Schedule.jittered(Schedule.spaced("1 second"))

/**
 * Waits until a live query has an answer for which `holds` is true. Each wait subscribes again, because only
 * a subscription's first answer is sure to be emitted.
 */
export const waitUntil = <A, E>(changes: Stream.Stream<A, E>, holds: (answer: A) => boolean) =>
  changes.pipe(Stream.filter(holds), Stream.runHead, Effect.map(Option.getOrThrow))

/** `QueryStalled` means that a node froze during a query. Our queries are fast, so they didn't cause it. */
const isTemporary = (error: unknown) =>
  error instanceof RaftError && (error.isRetryable || error.reason._tag === "QueryStalled")

const warn = (error: unknown) => Effect.logWarning(String(error))

/** Repeats a call through an outage of any length. The call must be safe to apply twice. */
export const retryThroughOutages = <A, E>(call: Effect.Effect<A, E>) =>
  call.pipe(Effect.tapError(warn), Effect.retry({ while: isTemporary, schedule: everySecond }))

/** Whether the nodes refuse this client, as they do for ever after a restore. */
const isRefused = (error: unknown) =>
  error instanceof RaftError && error.reason._tag === "Unreachable" && !error.isRetryable

/** Runs a program with a client, and runs it again with a new client if the nodes refuse that one. */
export const withClient = <A, E, R, E2>(program: Effect.Effect<A, E, R>, client: Layer.Layer<R, E2>) =>
  Effect.retry(Effect.provide(program, client), { while: isRefused, schedule: everySecond })

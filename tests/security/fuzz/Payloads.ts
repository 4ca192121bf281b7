/**
 * Encoded calls of the commands, queries and streams of a state machine, for the fuzzers. They are derived
 * from the Schemas in its definition, so a new method is fuzzed without a change here.
 */
import { payloadOf } from "@effect-raft/core/internal/machines/definition/Codecs"
import type { AnySchemas, Machine } from "@effect-raft/core/internal/machines/definition/Machine"
import * as Predicate from "effect/Predicate"
import * as Result from "effect/Result"
import type { Values } from "./Values.ts"
import * as RemoteStreams from "@effect-raft/core/internal/machines/live/RemoteStreams"

type Encode = Machine["command"]["encode"]

/** For each method, returns at most `count` intact calls, followed by about as many damaged ones. */
export const encoded = (machine: Machine, values: Values, count: number) => {
  const { commands, queries = {}, streams = {} } = machine.definition
  const encodeAll = (methods: Readonly<Record<string, AnySchemas>>, encode: Encode) =>
    Object.entries(methods).flatMap(([_tag, method]) => {
      const intact = values
        .derive(payloadOf(method))
        .filter(Predicate.isObject)
        // Encoding throws for most invalid payloads, and those are left out.
        .map((payload) => Result.try(() => Uint8Array.from(encode({ ...payload, _tag }))))
        .filter(Result.isSuccess)
        .map(({ success }) => success)
      // `damage` makes four copies of each call.
      const damaged = values.sample(intact, count / 4).flatMap((bytes) => values.damage(bytes))
      return [...values.sample(intact, count), ...damaged]
    })
  return {
    commands: encodeAll(commands, machine.command.encode),
    queries: encodeAll(queries, machine.query.encode),
    streams: encodeAll(streams, (stream) => RemoteStreams.encodeStreamRequest(machine, stream))
  }
}

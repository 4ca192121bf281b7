/** The commands, queries and streams of a state machine, derived from its definition. */
import { payloadOf } from "@effect-raft/core/internal/machine/Codecs"
import type { AnySchemas } from "@effect-raft/core/internal/machine/Implementation"
import type { Implementation } from "@effect-raft/core/internal/machine/Implementation"
import * as Predicate from "effect/Predicate"
import * as Result from "effect/Result"
import type { Values } from "./Values.ts"

/** At most `count` encoded calls of each method, and damaged copies of some. */
export const encoded = (implementation: Implementation, values: Values, count: number) => {
  const { commands, queries = {}, streams = {} } = implementation.definition
  const encodeAll = (methods: Readonly<Record<string, AnySchemas>>, encode: Encode) =>
    Object.entries(methods).flatMap(([_tag, method]) => {
      const intact = values
        .derive(payloadOf(method))
        .filter(Predicate.isObject)
        // Most invalid payloads have no encoding.
        .map((payload) => Result.try(() => Uint8Array.from(encode({ ...payload, _tag }))))
        .filter(Result.isSuccess)
        .map(({ success }) => success)
      const damaged = values.sample(intact, count / 4).flatMap((bytes) => values.damage(bytes))
      return [...values.sample(intact, count), ...damaged]
    })
  return {
    commands: encodeAll(commands, implementation.machine.command.encode),
    queries: encodeAll(queries, implementation.machine.query.encode),
    streams: encodeAll(streams, implementation.streamRequest)
  }
}

type Encode = Implementation["machine"]["command"]["encode"]

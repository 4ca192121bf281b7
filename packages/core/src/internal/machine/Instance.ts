/**
 * A running copy of a `StateMachine`, as a node uses it. Its state is an immutable value with a Schema, or a mutable
 * structure.
 */
import * as Bytes from "effect/Bytes"
import * as Schema from "effect/Schema"
import * as BinaryCodec from "../../BinaryCodec.ts"
import { type Instance, type Subscription, verified } from "../model/Machine.ts"
import type { Tagged } from "./Codecs.ts"
import type { PlainSchema, Structure } from "./Definition.ts"
import { History } from "./History.ts"
import type { Implementation, Reply } from "./Implementation.ts"
import { attempt } from "./Reducer.ts"
import * as RemoteStreams from "./RemoteStreams.ts"
import * as StateCodec from "./StateCodec.ts"

type Running = Instance<Tagged, Reply, History<unknown>>

export const isSchema = (state: PlainSchema | Structure<unknown>): state is PlainSchema =>
  Schema.isSchema(state)

export const make = (
  implementation: Implementation,
  form: PlainSchema | Structure<unknown>,
  initial: unknown
): Running => {
  const history = new History<unknown>(initial)
  const codec = isSchema(form) ? verified(BinaryCodec.fromSchema(form)) : undefined
  return {
    ...(isSchema(form)
      ? ofValue(implementation, history, StateCodec.make(form))
      : ofStructure(implementation, history, form)),
    view: () => history,
    upgrade: (from, to) => history.upgrade(implementation.replayed.upgrade(history.state, { from, to }), to),
    subscribe: subscriptionsOf(implementation, history, codec)
  }
}

type OfState = Pick<Running, "apply" | "digest" | "restore" | "snapshot">

const ofValue = (
  { apply, machine }: Implementation,
  history: History<unknown>,
  codec: StateCodec.StateCodec<unknown>
): OfState => ({
  apply: (command, meta, bytes) => {
    const { result, state } = attempt(() => apply(history.state, command, meta), command._tag)
    if (state !== history.state) history.change(state, meta, bytes ?? machine.command.encode(command))
    return result
  },
  snapshot: () => codec.encode(history.state),
  digest: () => codec.digest(history.state),
  restore: (origin) => {
    const decoder = codec.decoder()
    return { ...decoder, finish: () => history.replace({ ...origin, state: decoder.finish() }) }
  }
})

const ofStructure = (
  { apply }: Implementation,
  history: History<unknown>,
  { digest, restore, snapshot }: Structure<unknown>
): OfState => ({
  apply: (command, meta) => {
    const { result, state } = apply(history.state, command, meta)
    if (!result.isError) history.mutate(state, meta)
    return result
  },
  snapshot: () => snapshot(history.state),
  ...(digest !== undefined && { digest: () => digest(history.state) }),
  restore: (origin) => {
    const restoring = restore(origin)
    return {
      add: (piece) => restoring.add(piece),
      finish: () => history.replace({ ...origin, state: restoring.finish(history.state) })
    }
  }
})

const subscriptionsOf = (
  { answer, machine, openStream }: Implementation,
  history: History<unknown>,
  codec: BinaryCodec.BinaryCodec<unknown> | undefined
) => {
  let latest: { query: Uint8Array; index: number; version: number; answer: Uint8Array } | undefined
  /** Most streams have the same query, so its answer is computed once. */
  const answerNow = (bytes: Uint8Array, asked: Tagged): Uint8Array => {
    const { index, state, version } = history
    if (latest?.index !== index || latest.version !== version || !Bytes.Equivalence(latest.query, bytes))
      latest = { query: bytes, index, version, answer: answer(state, asked) }
    return latest.answer
  }
  return (bytes: Uint8Array, onReady: () => void): Subscription => {
    const request = RemoteStreams.request.decode(bytes)
    switch (request._tag) {
      case "Stream":
        return openStream(history.state, request.payload, onReady)
      case "Answers": {
        const asked = machine.queries!.query.decode(request.query)
        const next = RemoteStreams.openAnswers(history, () => answerNow(request.query, asked), request.after)
        return { next, close: history.onChange(onReady) }
      }
      case "Changes":
        if (codec === undefined) throw new Error("the state has no Schema, so it has no stream of changes")
        return { next: RemoteStreams.openChanges(history, codec, request), close: history.onChange(onReady) }
    }
  }
}

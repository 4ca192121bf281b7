/**
 * Clients that read and write a few keys through all nodes, and record their calls with the results.
 */
import { Monotonic } from "@effect-raft/core/unstable"
import * as Linearizability from "@effect-raft/testing/Linearizability"
import type { KvInput, KvOperation, KvOutput } from "@effect-raft/testing/Linearizability"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Random from "effect/Random"
import type { CommandFailed } from "../ExitCode.ts"
import type { NodePlan } from "../cluster/ClusterPlan.ts"
import * as Apis from "./Apis.ts"

export interface Clients {
  /** Runs until it is interrupted. */
  readonly run: Effect.Effect<never, CommandFailed>
  /** Reads each key at each node. */
  readonly readAll: Effect.Effect<void, CommandFailed>
  readonly history: Effect.Effect<ReadonlyArray<KvOperation>>
  /** The number of operations, and the time since the last acknowledged write. */
  readonly progress: Effect.Effect<{ readonly operations: number; readonly sinceWriteMillis: number }>
}

const keys = ["a", "b", "c", "d"] as const

const clientsPerNode = 3

/** The longest pause of a client between two calls. */
const intervalMillis = 30

/** The node of a client. Clients are numbered from 1. */
export const nodeOf = (nodes: ReadonlyArray<NodePlan>, client: number): NodePlan =>
  nodes[(client - 1) % nodes.length]!

export const make = Effect.fnUntraced(function* (
  nodes: ReadonlyArray<NodePlan>,
  seed: string,
  api: Apis.Name
) {
  const recorder = yield* Linearizability.makeRecorder<KvInput, KvOutput>()
  let operations = 0
  let lastWriteMillis = yield* Monotonic.currentMillis

  /** Calls the store and records it. An error is a part of the history, and the client continues. */
  const call = <A>(
    client: number,
    input: KvInput,
    effect: Effect.Effect<A, Apis.Failure>,
    output: (value: A) => KvOutput
  ): Effect.Effect<Option.Option<A>> =>
    recorder
      .record(effect, { client, input, output, didNotHappen: ({ outcome }) => outcome === "none" })
      .pipe(
        Effect.tap(() => {
          if (input.op === "get") return Effect.void
          return Effect.map(Monotonic.currentMillis, (millis) => void (lastWriteMillis = millis))
        }),
        Effect.option,
        Effect.tap(() => {
          operations++
          return Effect.void
        })
      )

  const read = (kv: Apis.Api, client: number, key: string) =>
    call(client, { op: "get", key }, kv.get(key), (entry) =>
      Option.getOrNull(Option.map(entry, ({ value }) => decoder.decode(value)))
    )

  /** Reads and writes at random. After half of the reads it replaces the value if it is still the same. */
  const run = Effect.fnUntraced(function* (kv: Apis.Api, client: number) {
    for (let count = 1; ; count++) {
      const key = yield* Random.choice(keys)
      // Each value is written once, so a read shows which write it has seen.
      const text = `${client}.${count}`
      const value = encoder.encode(text)
      if (yield* Random.nextBoolean) {
        yield* call(client, { op: "put", key, value: text }, kv.put(key, value), () => null)
      } else {
        const found = yield* read(kv, client, key)
        if (Option.isSome(found) && (yield* Random.nextBoolean)) {
          const entry = Option.getOrNull(found.value)
          const expected = entry === null ? null : decoder.decode(entry.value)
          yield* call(
            client,
            { op: "cas", key, expected, value: text },
            kv.compareAndSet(key, { expected: entry?.revision ?? null, value }),
            ({ swapped }) => swapped
          )
        }
      }
      yield* Effect.sleep(yield* Random.nextIntBetween(0, intervalMillis))
    }
  })

  const numbers = Array.from({ length: nodes.length * clientsPerNode }, (_, index) => index + 1)
  const clients: Clients = {
    run: Effect.forEach(
      numbers,
      (client) =>
        Apis.use(api, nodeOf(nodes, client), (kv) => run(kv, client)).pipe(
          Random.withSeed(`${seed} client ${client}`)
        ),
      { concurrency: "unbounded", discard: true }
    ).pipe(Effect.andThen(Effect.never)),
    readAll: Effect.forEach(
      nodes,
      (node, index) =>
        Apis.use(api, node, (kv) =>
          Effect.forEach(keys, (key) => read(kv, index + 1, key), { discard: true })
        ),
      { concurrency: "unbounded", discard: true }
    ),
    history: recorder.operations,
    progress: Effect.map(Monotonic.currentMillis, (millis) => ({
      operations,
      sinceWriteMillis: millis - lastWriteMillis
    }))
  }
  return clients
})

const encoder = new TextEncoder()
const decoder = new TextDecoder()

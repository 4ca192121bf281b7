/**
 * The clients of `effect-raft chaos`. They read and write a few keys through all nodes, and record the
 * _history_: each call with its times and its result. `Report` then checks that the history is linearizable.
 *
 * Calls are expected to fail during a fault. A failure is recorded like any other result, and the client
 * continues.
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
  /** Runs all clients until it is interrupted. Fails only if a client cannot be created. */
  readonly run: Effect.Effect<never, CommandFailed>
  /** Reads each key at each node. */
  readonly readAll: Effect.Effect<void, CommandFailed>
  /** The calls that have been recorded so far. */
  readonly history: Effect.Effect<ReadonlyArray<KvOperation>>
  readonly progress: Effect.Effect<Progress>
}

export interface Progress {
  /** How many calls have succeeded or failed so far. */
  readonly operations: number
  /** The time since the last acknowledged write. */
  readonly sinceWriteMillis: number
}

/** There are few keys, so that the calls of different clients often conflict. */
const keys = ["a", "b", "c", "d"] as const

const clientsPerNode = 3

/** The longest pause of a client between two rounds of its loop. */
const maxPauseMillis = 30

/** The node that a client calls. Clients are numbered from 1, and are assigned to the nodes in turn. */
export const nodeOf = (nodes: ReadonlyArray<NodePlan>, client: number): NodePlan =>
  nodes[(client - 1) % nodes.length]!

/** Creates the clients without starting them. The times in the history count from this moment. */
export const make = Effect.fnUntraced(function* (
  nodes: ReadonlyArray<NodePlan>,
  seed: string,
  apiName: Apis.Name
) {
  const recorder = yield* Linearizability.makeRecorder<KvInput, KvOutput>()
  // These two variables serve only `progress`, and `record` updates them.
  let operations = 0
  let lastWriteMillis = yield* Monotonic.currentMillis

  const noteAcknowledgedWrite = Effect.map(Monotonic.currentMillis, (millis) => {
    lastWriteMillis = millis
  })

  /**
   * Runs `call` and adds it to the history. `input` describes the call for the history, and `output` does the
   * same for its result. Returns `None` if the call has failed.
   */
  const record = <A>(
    client: number,
    input: KvInput,
    call: Effect.Effect<A, Apis.Failure>,
    output: (value: A) => KvOutput
  ): Effect.Effect<Option.Option<A>> =>
    recorder.record(call, { client, input, output, didNotHappen: ({ outcome }) => outcome === "none" }).pipe(
      Effect.tap(() => (input.op === "get" ? Effect.void : noteAcknowledgedWrite)),
      Effect.option,
      Effect.tap(() => {
        operations++
        return Effect.void
      })
    )

  /** The outer `Option` says whether the call has succeeded, and the inner one whether the key exists. */
  const read = (api: Apis.Api, client: number, key: string) =>
    record(client, { op: "get", key }, api.get(key), (entry) =>
      Option.getOrNull(Option.map(entry, ({ value }) => decoder.decode(value)))
    )

  const write = (api: Apis.Api, client: number, key: string, text: string) =>
    record(client, { op: "put", key, value: text }, api.put(key, encoder.encode(text)), () => null)

  /**
   * Writes `text` if the key still has the entry that the client has just read, where `null` is no entry. The
   * key-value store compares revisions, but the history records a comparison of values. The two are
   * equivalent, because no value is written twice.
   */
  const replaceIfUnchanged = (
    api: Apis.Api,
    client: number,
    key: string,
    entry: Apis.ReadEntry | null,
    text: string
  ) => {
    const expectedText = entry === null ? null : decoder.decode(entry.value)
    return record(
      client,
      { op: "cas", key, expected: expectedText, value: text },
      api.compareAndSet(key, { expected: entry?.revision ?? null, value: encoder.encode(text) }),
      ({ swapped }) => swapped
    )
  }

  /**
   * The endless loop of one client. Each round writes or reads a random key, with equal probability. Half of
   * the successful reads are followed by a compare-and-set.
   */
  const runClient = Effect.fnUntraced(function* (api: Apis.Api, client: number) {
    for (let round = 1; ; round++) {
      const key = yield* Random.choice(keys)
      // Each value is written at most once, so a read shows which write it has seen.
      const text = `${client}.${round}`
      const isWrite = yield* Random.nextBoolean
      if (isWrite) {
        yield* write(api, client, key, text)
      } else {
        const answer = yield* read(api, client, key)
        if (Option.isSome(answer) && (yield* Random.nextBoolean))
          yield* replaceIfUnchanged(api, client, key, Option.getOrNull(answer.value), text)
      }
      yield* Effect.sleep(yield* Random.nextIntBetween(0, maxPauseMillis))
    }
  })

  /** Each client has its own random numbers, so that its choices don't depend on the timing of the others. */
  const connectAndRun = (client: number) =>
    Apis.use(apiName, nodeOf(nodes, client), (api) => runClient(api, client)).pipe(
      Random.withSeed(`${seed} client ${client}`)
    )

  const readAllKeysAt = (node: NodePlan, nodeIndex: number) => {
    // The history attributes these reads to the first client of that node (see `nodeOf`).
    const client = nodeIndex + 1
    return Apis.use(apiName, node, (api) =>
      Effect.forEach(keys, (key) => read(api, client, key), { discard: true })
    )
  }

  const clientNumbers = Array.from({ length: nodes.length * clientsPerNode }, (_, index) => index + 1)
  const clients: Clients = {
    run: Effect.forEach(clientNumbers, connectAndRun, { concurrency: "unbounded", discard: true }).pipe(
      Effect.andThen(Effect.never)
    ),
    readAll: Effect.forEach(nodes, readAllKeysAt, { concurrency: "unbounded", discard: true }),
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

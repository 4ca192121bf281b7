/**
 * The clients of a lin-kv test and their history: every operation with its start and end time.
 *
 * As with Maelstrom's clients, the outcome of an operation is an answer, a definite error, which means that the
 * operation did not take place, or unknown.
 */
import * as Recording from "@effect-raft/testing/internal/linearizability/History"
import type { Operation } from "@effect-raft/testing/internal/linearizability/History"
import type {
  RegisterInput,
  RegisterOutput
} from "@effect-raft/testing/internal/linearizability/RegisterModel"
import type { NonEmptyReadonlyArray } from "effect/Array"
import * as Effect from "effect/Effect"
import * as Random from "effect/Random"
import type { Body } from "../../src/maelstrom/Message.ts"
import type { Network } from "./Network.ts"

/** The operations by key: the checker treats every key as a separate register. */
export type History = ReadonlyMap<string, ReadonlyArray<Operation<RegisterInput, RegisterOutput>>>

export interface Clients {
  /** Every client sends one request after another to random nodes until `stop`. */
  readonly run: Effect.Effect<void>
  readonly stop: () => void
  /** How many operations were answered with a value, in all or by one node. */
  readonly answered: (nodeId?: string) => number
  readonly history: Effect.Effect<History>
}

/** An error other than a missing key or a failed comparison, which are results. */
class Refused {
  readonly code: number
  constructor(code: number) {
    this.code = code
  }
}

const definite: ReadonlySet<number> = new Set([1, 10, 11, 12, 14])

export const make = Effect.fnUntraced(function* (options: {
  readonly network: Network
  readonly count: number
  readonly keys: NonEmptyReadonlyArray<string>
}) {
  const { network, count, keys } = options
  const recorders = new Map<string, Recording.Recorder<RegisterInput, RegisterOutput>>()
  for (const key of keys) recorders.set(key, yield* Recording.make<RegisterInput, RegisterOutput>())
  const lastSeen = new Map<string, number>()
  const answered = new Map<string, number>()
  let nextValue = 1
  let stopped = false

  /** Every value is written only once, so that a read identifies the write that it saw. */
  const draw = Effect.fnUntraced(function* (key: string) {
    const kind = yield* Random.nextIntBetween(0, 5)
    if (kind <= 2) return { op: "read" } satisfies RegisterInput
    if (kind <= 4) return { op: "write", value: nextValue++ } satisfies RegisterInput
    return { op: "cas", from: lastSeen.get(key) ?? 0, to: nextValue++ } satisfies RegisterInput
  })

  const operate = Effect.fnUntraced(function* (client: number) {
    const key = yield* Random.choice(keys)
    const nodeId = yield* Random.choice(network.nodeIds)
    const input = yield* draw(key)
    const asked = Effect.flatMap(network.ask(nodeId, { ...toBody(input), key }), (body) =>
      body["type"] === "error" && body["code"] !== 20 && body["code"] !== 22
        ? Effect.fail(new Refused(Number(body["code"])))
        : Effect.succeed(body)
    )
    const recorder = recorders.get(key)!
    yield* recorder
      .record(asked, {
        client,
        input,
        output: (body) => toOutput(input, body),
        didNotHappen: (error) => error !== "TimedOut" && definite.has(error.code)
      })
      .pipe(
        Effect.tap((body) =>
          Effect.sync(() => {
            answered.set(nodeId, (answered.get(nodeId) ?? 0) + 1)
            const value = valueAfter(input, body)
            if (value !== undefined) lastSeen.set(key, value)
          })
        ),
        Effect.ignore
      )
  })

  const clients: Clients = {
    run: Effect.forEach(
      Array.from({ length: count }, (_, client) => client),
      (client) => Effect.repeat(operate(client), { until: () => stopped }),
      { concurrency: "unbounded", discard: true }
    ),
    stop: () => {
      stopped = true
    },
    answered: (nodeId) =>
      nodeId === undefined
        ? [...answered.values()].reduce((total, one) => total + one, 0)
        : (answered.get(nodeId) ?? 0),
    history: Effect.gen(function* () {
      const byKey = yield* Effect.forEach(recorders, ([key, { operations }]) =>
        Effect.map(operations, (recorded) => [key, recorded] as const)
      )
      return new Map(byKey)
    })
  }
  return clients
})

const toBody = (input: RegisterInput): Body => {
  const { op, ...rest } = input
  return { type: op, ...rest }
}

const toOutput = (input: RegisterInput, body: Body): RegisterOutput => {
  if (input.op === "read") return body["type"] === "read_ok" ? Number(body["value"]) : null
  return input.op === "write" ? null : body["type"] === "cas_ok"
}

const valueAfter = (input: RegisterInput, body: Body): number | undefined => {
  switch (body["type"]) {
    case "read_ok":
      return Number(body["value"])
    case "write_ok":
      return input.op === "write" ? Number(input.value) : undefined
    case "cas_ok":
      return input.op === "cas" ? Number(input.to) : undefined
    default:
      return undefined
  }
}

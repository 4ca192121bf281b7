import { Linearizability } from "@effect-raft/testing"
import { assert, it } from "@effect/vitest"
import { Effect } from "effect"

type Input = { readonly op: "enqueue"; readonly item: string } | { readonly op: "dequeue" }

/** The item that a dequeue returns. It is `null` if the queue is empty, and for an enqueue. */
type Output = string | null

const QueueModel: Linearizability.Model<ReadonlyArray<string>, Input, Output> = {
  initial: [],
  step: (items, input, output) => {
    if (input.op === "enqueue") return [...items, input.item]
    const oldest = items[0] ?? null
    const isPossible = output === Linearizability.Unknown || output === oldest
    return isPossible ? items.slice(1) : undefined
  },
  key: (items) => JSON.stringify(items)
}

it.effect("a queue that hands out an item twice is not linearizable", () =>
  Effect.gen(function* () {
    const recorder = yield* Linearizability.makeRecorder<Input, Output>()
    // There is no real queue here: this records a call that succeeds with the given answer.
    const record = (input: Input, answer: Output) =>
      recorder.record(Effect.succeed(answer), {
        client: 1,
        input,
        output: (value) => value,
        didNotHappen: () => false
      })
    const checkHistory = Effect.map(
      recorder.operations,
      (history) => Linearizability.check(QueueModel, history)._tag
    )

    yield* record({ op: "enqueue", item: "a" }, null)
    yield* record({ op: "dequeue" }, "a")
    assert.strictEqual(yield* checkHistory, "Linearizable")

    yield* record({ op: "dequeue" }, "a")
    assert.strictEqual(yield* checkHistory, "NotLinearizable")
  })
)

import { Linearizability } from "@effect-raft/testing"
import { assert, it } from "@effect/vitest"
import { Effect } from "effect"

type Input = { readonly op: "enqueue"; readonly item: string } | { readonly op: "dequeue" }

const QueueModel: Linearizability.Model<ReadonlyArray<string>, Input, string | null> = {
  initial: [],
  step: (items, input, output) => {
    if (input.op === "enqueue") return [...items, input.item]
    const isPossible = output === Linearizability.Unknown || output === (items[0] ?? null)
    return isPossible ? items.slice(1) : undefined
  },
  key: (items) => JSON.stringify(items)
}

it.effect("a queue that hands out an item twice is not linearizable", () =>
  Effect.gen(function* () {
    const recorder = yield* Linearizability.makeRecorder<Input, string | null>()
    const record = (input: Input, answer: string | null) =>
      recorder.record(Effect.succeed(answer), {
        client: 1,
        input,
        output: (value) => value,
        didNotHappen: () => false
      })
    const verdict = Effect.map(
      recorder.operations,
      (history) => Linearizability.check(QueueModel, history)._tag
    )

    yield* record({ op: "enqueue", item: "a" }, null)
    yield* record({ op: "dequeue" }, "a")
    assert.strictEqual(yield* verdict, "Linearizable")
    yield* record({ op: "dequeue" }, "a")
    assert.strictEqual(yield* verdict, "NotLinearizable")
  })
)

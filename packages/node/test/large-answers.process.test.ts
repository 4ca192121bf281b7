/** Answers to a remote client that are larger than the node may send. */
import * as StateMachine from "@effect-raft/core/StateMachine"
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import { assert, it } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Schema from "effect/Schema"
import * as LongTimeouts from "../../../tools/vitest/LongTimeouts.ts"
import { addresses, temporaryDirectory } from "../../../tests/support/Command.ts"

const maxAnswerBytes = 100_000

class Texts extends StateMachine.Service<Texts>()("test/Texts", {
  state: Schema.Struct({ text: Schema.String, count: Schema.Int }),
  initial: { text: "x".repeat(2 * maxAnswerBytes), count: 0 },
  commands: {
    Count: {
      success: Schema.Int,
      apply: ({ count, text }) => ({ state: { text, count: count + 1 }, success: count + 1 })
    },
    CountAndGet: {
      success: Schema.String,
      apply: ({ count, text }) => ({ state: { text, count: count + 1 }, success: text })
    }
  },
  queries: {
    Part: {
      payload: { length: Schema.Int },
      success: Schema.String,
      read: ({ text }, { length }) => text.slice(0, length)
    }
  }
}) {}

/** A client of a cluster of one node. */
const start = Effect.gen(function* () {
  const directory = yield* temporaryDirectory
  const { n1, n2: clients } = yield* addresses
  yield* Layer.build(
    NodeRaft.layer(Texts, {
      nodeId: "n1",
      members: { n1 },
      directory,
      config: LongTimeouts.soleConfig,
      clients: { listen: clients, maxAnswerBytes }
    })
  )
  const client = NodeRaft.layerClient(Texts, { ...LongTimeouts.client, endpoints: [clients] })
  return Context.get(yield* Layer.build(client), Texts)
})

it.live("an answer above the limit fails, and other calls on the connection succeed", () =>
  Effect.gen(function* () {
    const texts = yield* start
    assert.strictEqual(yield* texts.Count(), 1)
    const [{ outcome, reason }, count] = yield* Effect.all(
      [Effect.flip(texts.CountAndGet()), texts.Count()],
      {
        concurrency: "unbounded"
      }
    )
    assert.strictEqual(reason._tag, "AnswerTooLarge")
    if (reason._tag === "AnswerTooLarge") assert.isAbove(reason.bytes, 2 * maxAnswerBytes)
    assert.strictEqual(outcome, "unknown")
    assert.strictEqual(count, 3, "the command with the large reply was applied")
  }).pipe(Effect.scoped)
)

it.live("a state above the limit arrives in chunks", () =>
  Effect.gen(function* () {
    const texts = yield* start
    yield* texts.Count()
    const { count, text } = yield* texts.state()
    assert.deepStrictEqual([count, text.length], [1, 2 * maxAnswerBytes])
  }).pipe(Effect.scoped)
)

it.live("an answer just below the limit arrives, also together with others", () =>
  Effect.gen(function* () {
    const texts = yield* start
    const lengths = Array.from({ length: 100 }, (_, at) => maxAnswerBytes - at)
    const answers = yield* Effect.forEach(
      lengths,
      (length) =>
        texts.Part({ length }).pipe(
          Effect.map((part) => part.length === length),
          Effect.catchReason("RaftError", "AnswerTooLarge", () => Effect.succeed(false))
        ),
      { concurrency: "unbounded" }
    )
    const refused = answers.indexOf(true)
    assert.isTrue(refused > 0 && refused < 50, `${refused} answers were refused`)
    assert.notInclude(answers.slice(refused), false)
  }).pipe(Effect.scoped)
)

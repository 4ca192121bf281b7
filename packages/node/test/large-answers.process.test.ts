/**
 * Tests the option `clients.maxAnswerBytes`, which limits the size of one answer to a remote client.
 *
 * One node and its client run in this process, with real files and TCP.
 */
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

/**
 * Holds a text of twice the limit, and counts the commands that have been applied. `Count` has a small
 * answer, `CountAndGet` answers with the whole text, and `Part` with as much of it as the caller asks for.
 */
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

/** Starts a cluster of one node, and returns a remote client of it. */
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

    const [error, count] = yield* Effect.all([Effect.flip(texts.CountAndGet()), texts.Count()], {
      concurrency: "unbounded"
    })
    const { outcome, reason } = error
    assert.strictEqual(reason._tag, "AnswerTooLarge")
    if (reason._tag === "AnswerTooLarge") assert.isAbove(reason.bytes, 2 * maxAnswerBytes)
    // The outcome must not be "none", which would invite the caller to send the command again.
    assert.strictEqual(outcome, "unknown")
    assert.strictEqual(count, 3, "the command with the large reply was applied")
  }).pipe(Effect.scoped)
)

it.live("a client can read a whole state that is above the limit", () =>
  Effect.gen(function* () {
    const texts = yield* start
    yield* texts.Count()
    // Unlike the answer to a command or query, the state is sent in chunks.
    const { count, text } = yield* texts.state()
    assert.deepStrictEqual([count, text.length], [1, 2 * maxAnswerBytes])
  }).pipe(Effect.scoped)
)

it.live("answers just below the limit arrive, even if many are requested at once", () =>
  Effect.gen(function* () {
    const texts = yield* start
    // The limit applies to the encoded answer, which is a little longer than its text. So ask for 100 texts,
    // from the limit downwards: the first few are too large, and all the others must arrive.
    const lengths = Array.from({ length: 100 }, (_, index) => maxAnswerBytes - index)
    const hasArrived = yield* Effect.forEach(
      lengths,
      (length) =>
        texts.Part({ length }).pipe(
          Effect.map((part) => part.length === length),
          Effect.catchReason("RaftError", "AnswerTooLarge", () => Effect.succeed(false))
        ),
      { concurrency: "unbounded" }
    )
    // The number of refused answers equals the bytes that the encoding adds. 50 is a generous bound for them.
    const refusedCount = hasArrived.indexOf(true)
    assert.isTrue(refusedCount > 0 && refusedCount < 50, `${refusedCount} answers were refused`)
    assert.notInclude(hasArrived.slice(refusedCount), false)
  }).pipe(Effect.scoped)
)

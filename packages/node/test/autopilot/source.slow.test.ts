/** A member that the source leaves out counts as undeclared only when the answers have agreed for a while. */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Piloted from "../support/Piloted.ts"

const { first } = Piloted

/** Three members, whose answers have settled. */
const make = Effect.tap(Piloted.make({ declared: first(3) }), ({ cluster }) => cluster.advance(6_500))

it.effect.each(["n1", "n2"])(
  "a short answer changes no member, leader, readiness or veto: only %s",
  (named) =>
    Effect.gen(function* () {
      const { activityOf, atLeader, cluster, declare, members } = yield* make
      yield* Effect.andThen(declare([named]), cluster.advance("5 seconds"))
      assert.strictEqual(yield* members, "n1 n2 n3")
      assert.strictEqual(yield* cluster.awaitLeader(), "n1")
      for (const id of first(3)) yield* cluster.drive(cluster.node(id).ready)
      assert.include(yield* activityOf("n1"), "n3; waiting for further checks to confirm")
      const error = yield* atLeader((node) =>
        Effect.flip(node.changeMembership({ _tag: "Remove", nodeId: "n3" }))
      )
      assert.include(error.message, "n3 was among the declared members until just now")
    })
)

it.effect.each([
  { what: "fails", between: undefined },
  { what: "names all members", between: first(3) },
  { what: "names nobody", between: [] },
  { what: "leaves out a further member", between: first(1) }
])("a read that $what starts the wait again", ({ between }) =>
  Effect.gen(function* () {
    const { cluster, declare, members } = yield* make
    yield* Effect.andThen(declare(first(2)), cluster.advance("4 seconds"))
    yield* Effect.andThen(declare(between), cluster.advance("1 second"))
    yield* Effect.andThen(declare(first(2)), cluster.advance("5 seconds"))
    assert.strictEqual(yield* members, "n1 n2 n3")
    yield* cluster.advance("2 seconds")
    assert.strictEqual(yield* members, "n1 n2")
  })
)

it.effect.each([
  { what: "never answers", millis: 60_000 },
  { what: "repeats it late", millis: 4_500 }
])("the time for which a source hangs does not confirm its answer, if it $what", ({ millis }) =>
  Effect.gen(function* () {
    const { cluster, declare, members, setRead } = yield* make
    yield* Effect.andThen(declare(first(1)), cluster.advance("1 second"))
    yield* setRead(Effect.delay(Effect.succeed({ n1: "memory:n1" }), millis))
    yield* cluster.advance("10 seconds")
    assert.strictEqual(yield* members, "n1 n2 n3")
  })
)

it.effect.each([
  { what: "goes by the answers that it has read as a follower", isRestarted: false, expected: "n1 n2" },
  { what: "that has just started waits for its own answers", isRestarted: true, expected: "n1 n2 n3" }
])("a new leader $what", ({ expected, isRestarted }) =>
  Effect.gen(function* () {
    const { atLeader, cluster, declare, members } = yield* make
    yield* Effect.andThen(declare(first(2)), cluster.advance("3 seconds"))
    if (isRestarted) yield* cluster.restart("n2")
    yield* cluster.advance("1 second")
    yield* atLeader((node) => node.transferLeadership({ to: "n2" }))
    yield* cluster.advance("3 seconds")
    assert.strictEqual(yield* members, expected)
  })
)

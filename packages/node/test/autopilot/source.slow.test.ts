/**
 * Tests how long the autopilot waits before it believes that its _member source_, which declares the members
 * that the cluster is meant to have, has left one out on purpose. A single answer may be incomplete. So the
 * member is removed only when the answer has _settled_: all reads for 5 seconds have named the same members.
 *
 * The nodes run in virtual time, and n1 leads. Each reads the source once a second. The source is a fake from
 * `Piloted.make`: `declare` sets its answer, `declare(undefined)` makes it fail, and `setRead` replaces its
 * read. `members` lists the leader's members.
 */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Piloted from "../support/Piloted.ts"

/** The ids of the first nodes: `firstNodeIds(3)` is n1, n2 and n3. */
const { firstNodeIds } = Piloted

/**
 * Three members, all of which are declared in an answer that has settled. The test begins halfway between two
 * reads, so a new answer is first read after 0.5 seconds, and settles after 5.5 seconds.
 */
const settledCluster = Effect.tap(Piloted.make({ declared: firstNodeIds(3) }), ({ cluster }) =>
  cluster.advance(6_500)
)

it.effect.each(["n1", "n2"])("an answer that names only %s has no effect until it has settled", (named) =>
  Effect.gen(function* () {
    const { activityOf, atLeader, cluster, declare, members } = yield* settledCluster
    yield* declare([named])
    yield* cluster.advance("5 seconds")

    // The members and the leader are the same, and all nodes are ready. `ready` would otherwise fail.
    assert.strictEqual(yield* members, "n1 n2 n3")
    assert.strictEqual(yield* cluster.awaitLeader(), "n1")
    for (const id of firstNodeIds(3)) yield* cluster.drive(cluster.node(id).ready)

    // The leader says what it is waiting for, and still refuses to let an operator remove n3.
    assert.include(yield* activityOf("n1"), "n3; waiting for further checks to confirm")
    const error = yield* atLeader((node) =>
      Effect.flip(node.changeMembership({ _tag: "Remove", nodeId: "n3" }))
    )
    assert.include(error.message, "n3 was among the declared members until just now")
  })
)

it.effect.each([
  { what: "fails", between: undefined },
  { what: "names all members", between: firstNodeIds(3) },
  { what: "names nobody", between: [] },
  { what: "leaves out a further member", between: firstNodeIds(1) }
])("the wait before a removal starts again after a read that $what", ({ between }) =>
  Effect.gen(function* () {
    const { cluster, declare, members } = yield* settledCluster

    // n3 is left out for 4 and then for 5 seconds, with one different read in between. Neither time is enough
    // on its own.
    yield* declare(firstNodeIds(2))
    yield* cluster.advance("4 seconds")
    yield* declare(between)
    yield* cluster.advance("1 second")
    yield* declare(firstNodeIds(2))
    yield* cluster.advance("5 seconds")
    assert.strictEqual(yield* members, "n1 n2 n3")

    // Now the second series of answers settles.
    yield* cluster.advance("2 seconds")
    assert.strictEqual(yield* members, "n1 n2")
  })
)

it.effect.each([
  // A read times out after 5 seconds.
  { what: "times out", millis: 60_000 },
  { what: "repeats the answer late", millis: 4_500 }
])("an answer does not settle while the next read hangs, if that $what", ({ millis }) =>
  Effect.gen(function* () {
    const { cluster, declare, members, setRead } = yield* settledCluster
    // One read leaves out n2 and n3. The next one ends more than 5 seconds after it, but began too early to
    // confirm it.
    yield* declare(firstNodeIds(1))
    yield* cluster.advance("1 second")
    yield* setRead(Effect.delay(Effect.succeed({ n1: "memory:n1" }), millis))
    yield* cluster.advance("10 seconds")
    assert.strictEqual(yield* members, "n1 n2 n3")
  })
)

it.effect.each([
  { what: "counts the answers that it has read as a follower", isRestarted: false, expected: "n1 n2" },
  {
    what: "that has just restarted waits until its own answers have settled",
    isRestarted: true,
    expected: "n1 n2 n3"
  }
])("a new leader $what", ({ expected, isRestarted }) =>
  Effect.gen(function* () {
    const { atLeader, cluster, declare, members } = yield* settledCluster
    // At the end, n3 has been left out for 7 seconds. If n2 has restarted, it has seen only the last 4.
    yield* declare(firstNodeIds(2))
    yield* cluster.advance("3 seconds")
    if (isRestarted) yield* cluster.restart("n2")
    yield* cluster.advance("1 second")
    yield* atLeader((node) => node.transferLeadership({ to: "n2" }))
    yield* cluster.advance("3 seconds")
    assert.strictEqual(yield* members, expected)
  })
)

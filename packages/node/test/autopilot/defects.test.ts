/** A defect in the autopilot shows, and the node keeps serving. */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Metric from "effect/Metric"
import { Journal } from "../../../../tests/support/fixtures/Journal.ts"
import { metrics } from "../../src/internal/autopilot/Metrics.ts"
import * as Piloted from "../support/Piloted.ts"

const { first } = Piloted

const valueOf = (gauge: Metric.Gauge<number>, node: string) =>
  Effect.map(Metric.value(Metric.withAttributes(gauge, { node, group: "default" })), ({ value }) => value)

it.effect.each([
  { fiber: "changes the members", method: "changeMembership" },
  { fiber: "answers other nodes", method: "send" }
] as const)("a defect in the fiber that $fiber shows, and an operator can take over", ({ method }) =>
  Effect.gen(function* () {
    const { atLeader, autopilot, cluster, declare } = yield* Piloted.make({ spares: 1, declared: first(3) })
    yield* cluster.expectFailure("a planted bug", "n1")
    const port = cluster.node("n1")["~autopilot"]
    const working = port[method]
    Object.assign(port, { [method]: () => assert.fail("a planted bug") })
    yield* cluster.drive(autopilot("n2").okToStop)
    yield* Effect.andThen(declare(first(4)), cluster.advance("2 seconds"))
    Object.assign(port, { [method]: working })

    const { activity, hasDefect } = yield* autopilot("n1").status
    assert.isTrue(hasDefect)
    assert.include(activity, "a planted bug. Restart the node")
    assert.deepStrictEqual(
      [yield* valueOf(metrics.defect, "n1"), yield* valueOf(metrics.defect, "n2")],
      [1, 0]
    )
    yield* cluster.drive(cluster.node("n1").ready)
    yield* cluster.drive(cluster.at(Journal, "n1").Append({ text: "second" }))
    yield* atLeader((node) => node.changeMembership({ _tag: "Remove", nodeId: "n3" }))
  }).pipe(Effect.provideService(Metric.MetricRegistry, new Map()))
)

it.effect(
  "a defect in a source shows as a failed read, also during another wait, and ends with its cause",
  () =>
    Effect.gen(function* () {
      const { activityOf, cluster, declare, members, setRead } = yield* Piloted.make({
        spares: 1,
        declared: first(3)
      })
      yield* cluster.stop("n4")
      yield* Effect.andThen(declare(first(4)), cluster.advance("2 seconds"))
      yield* Effect.andThen(setRead(Effect.die(new TypeError("a planted bug"))), cluster.advance("2 seconds"))
      assert.include(yield* activityOf("n1"), "cannot read the declared members: a planted bug")
      assert.strictEqual(yield* valueOf(metrics.sourceUp, "n1"), 0)
      yield* Effect.andThen(declare(first(3)), cluster.advance("7 seconds"))
      assert.strictEqual(yield* members, "n1 n2 n3")
      assert.isNull(yield* activityOf("n1"))
    }).pipe(Effect.provideService(Metric.MetricRegistry, new Map()))
)

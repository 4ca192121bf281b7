/**
 * Tests that a defect in the autopilot, or in the member source from which it reads the declared members, is
 * reported in the status and the metrics, and does not stop the node.
 *
 * The nodes run in virtual time, and n1 leads. `Piloted.make` gives them a source that the test controls:
 * `declare` sets the members that it names, and `setRead` replaces its read. The spare node n4 runs outside
 * the cluster until it is declared.
 */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Metric from "effect/Metric"
import { Journal } from "../../../../tests/support/fixtures/Journal.ts"
import { metrics } from "../../src/internal/autopilot/Metrics.ts"
import * as Piloted from "../support/Piloted.ts"

/** The ids of the first nodes: `firstNodeIds(3)` is n1, n2 and n3. */
const { firstNodeIds } = Piloted

/** The value of one of the autopilot's gauges at a node. Each test provides an empty registry of metrics. */
const gaugeValue = (gauge: Metric.Gauge<number>, node: string) =>
  Effect.map(Metric.value(Metric.withAttributes(gauge, { node, group: "default" })), ({ value }) => value)

it.effect.each([
  { fiber: "changes the members", method: "changeMembership" },
  { fiber: "answers other nodes", method: "send" }
] as const)("after a defect in the fiber that $fiber, the node reports it and keeps serving", ({ method }) =>
  Effect.gen(function* () {
    const { atLeader, autopilot, cluster, declare } = yield* Piloted.make({
      spares: 1,
      declared: firstNodeIds(3)
    })

    // The autopilot acts on its node through the port `~autopilot`. Make one of its methods throw at n1.
    yield* cluster.expectFailure("a planted bug", "n1")
    const port = cluster.node("n1")["~autopilot"]
    const working = port[method]
    Object.assign(port, { [method]: () => assert.fail("a planted bug") })
    // Make n1 call both methods: `send` to answer whether n2 can stop, and `changeMembership` to add n4.
    yield* cluster.drive(autopilot("n2").okToStop)
    yield* declare(firstNodeIds(4))
    yield* cluster.advance("2 seconds")
    Object.assign(port, { [method]: working })

    // The defect is reported, and only by n1.
    const { activity, hasDefect } = yield* autopilot("n1").status
    assert.isTrue(hasDefect)
    assert.include(activity, "a planted bug. Restart the node")
    assert.strictEqual(yield* gaugeValue(metrics.defect, "n1"), 1)
    assert.strictEqual(yield* gaugeValue(metrics.defect, "n2"), 0)

    // The node is still ready, and accepts writes. Each of these calls would otherwise fail the test.
    yield* cluster.drive(cluster.node("n1").ready)
    yield* cluster.drive(cluster.at(Journal, "n1").Append({ text: "second" }))

    // An operator can change the members by hand. A working autopilot would refuse to let n3 be removed,
    // because it is declared.
    yield* atLeader((node) => node.changeMembership({ _tag: "Remove", nodeId: "n3" }))
  }).pipe(Effect.provideService(Metric.MetricRegistry, new Map()))
)

it.effect("a defect in the member source is reported as a failed read, until the source works again", () =>
  Effect.gen(function* () {
    const { activityOf, cluster, declare, members, setRead } = yield* Piloted.make({
      spares: 1,
      declared: firstNodeIds(3)
    })

    // Let the leader wait for n4, which is down. The status has room for only one activity, and this wait
    // must not hide the failed read.
    yield* cluster.stop("n4")
    yield* declare(firstNodeIds(4))
    yield* cluster.advance("2 seconds")

    yield* setRead(Effect.die(new TypeError("a planted bug")))
    yield* cluster.advance("2 seconds")
    assert.include(yield* activityOf("n1"), "cannot read the declared members: a planted bug")
    assert.strictEqual(yield* gaugeValue(metrics.sourceUp, "n1"), 0)

    // The source works again, and the autopilot still follows it. It removes n4 once the answers have left
    // that node out for 5 seconds.
    yield* declare(firstNodeIds(3))
    yield* cluster.advance("7 seconds")
    assert.strictEqual(yield* members, "n1 n2 n3")
    assert.isNull(yield* activityOf("n1"))
  }).pipe(Effect.provideService(Metric.MetricRegistry, new Map()))
)

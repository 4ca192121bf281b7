/**
 * The metrics of the autopilot. Like the core's metrics, each series is labeled with its node and group. The
 * autopilot's _source_ is the `MemberSource`, which declares the members that the cluster is meant to have.
 */
import * as Effect from "effect/Effect"
import * as Metric from "effect/Metric"
import type { Step } from "./Steps.ts"

export const metrics = {
  steps: Metric.counter("raft_autopilot_steps_total", {
    description: "Steps that the autopilot has taken on this node, by step: rebuild, add, remove or handOver",
    incremental: true
  }),
  declared: Metric.gauge("raft_autopilot_declared_members", {
    description: "Declared members, when the autopilot last read them"
  }),
  sourceUp: Metric.gauge("raft_autopilot_source_up", {
    description: "1 if the autopilot's last read of the declared members succeeded, else 0"
  }),
  defect: Metric.gauge("raft_autopilot_defect", {
    description: "1 if a defect has stopped part of the autopilot on this node, else 0"
  })
}

export type Metrics = Effect.Success<ReturnType<typeof make>>

/** Creates the counters of one node, and returns the operations that update its metrics. */
export const make = Effect.fnUntraced(function* (owner: {
  readonly nodeId: string
  readonly groupId: string
}) {
  const attributes = { node: owner.nodeId, group: owner.groupId }
  const addSteps = (step: Step["kind"], count: number) =>
    Metric.update(Metric.withAttributes(metrics.steps, { ...attributes, step }), count)
  const setGauge = (gauge: Metric.Gauge<number>, value: number) =>
    Metric.update(Metric.withAttributes(gauge, attributes), value)

  // Start each counter at 0. If a series first appeared with the value 1, Prometheus would see no increase,
  // and miss the first step.
  for (const step of ["rebuild", "add", "remove", "handOver"] as const) yield* addSteps(step, 0)
  yield* setGauge(metrics.defect, 0)

  return {
    setDefect: setGauge(metrics.defect, 1),
    countStep: (step: Step["kind"]) => addSteps(step, 1),
    /**
     * Records a read of the source. `size` is the number of declared members, or `undefined` if the read has
     * failed, in which case the gauge `declared` keeps its last value.
     */
    setDeclared: (size: number | undefined) =>
      size === undefined
        ? setGauge(metrics.sourceUp, 0)
        : Effect.andThen(setGauge(metrics.sourceUp, 1), setGauge(metrics.declared, size))
  }
})

/** The metrics of the autopilot. Each series has the names of its node and group, like those of the core. */
import * as Effect from "effect/Effect"
import * as Metric from "effect/Metric"
import type { Step } from "./Steps.ts"

export const metrics = {
  steps: Metric.counter("raft_autopilot_steps_total", {
    description: "Steps that the autopilot has taken on this node, by step: rebuild, add, remove or handOver",
    incremental: true
  }),
  declared: Metric.gauge("raft_autopilot_declared_members", {
    description: "Members that the autopilot's source most recently declared"
  }),
  sourceUp: Metric.gauge("raft_autopilot_source_up", {
    description: "1 if the last read of the autopilot's source succeeded, else 0"
  }),
  defect: Metric.gauge("raft_autopilot_defect", {
    description: "1 if a defect has stopped part of the autopilot on this node, else 0"
  })
}

export type Metrics = Effect.Success<ReturnType<typeof make>>

export const make = Effect.fnUntraced(function* (owner: {
  readonly nodeId: string
  readonly groupId: string
}) {
  const attributes = { node: owner.nodeId, group: owner.groupId }
  const count = (step: Step["kind"], by: number) =>
    Metric.update(Metric.withAttributes(metrics.steps, { ...attributes, step }), by)
  const set = (gauge: Metric.Gauge<number>, value: number) =>
    Metric.update(Metric.withAttributes(gauge, attributes), value)
  // Prometheus sees no increase in a series that begins with 1.
  for (const step of ["rebuild", "add", "remove", "handOver"] as const) yield* count(step, 0)
  yield* set(metrics.defect, 0)
  return {
    setDefect: set(metrics.defect, 1),
    countStep: (step: Step["kind"]) => count(step, 1),
    setDeclared: (size: number | undefined) =>
      size === undefined
        ? set(metrics.sourceUp, 0)
        : Effect.andThen(set(metrics.sourceUp, 1), set(metrics.declared, size))
  }
})

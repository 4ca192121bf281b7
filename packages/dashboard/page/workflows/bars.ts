/** Computes when the bar of each step of a workflow begins and ends. `Timeline.tsx` draws the bars. */
import type { Details, Step } from "@effect-raft/workflows/RaftWorkflows"

export interface Bar {
  /** `undefined` for the current wait of a suspended workflow, if no stored step explains it. */
  readonly step: Step | undefined
  /**
   * Whether the bar shows a wait for a timer, a deferred or a job, as opposed to the work of an activity or a
   * child workflow. A wait is drawn as a dashed line.
   */
  readonly isWait: boolean
  readonly fromMillis: number
  /** Never before `fromMillis`. */
  readonly toMillis: number
}

/**
 * Returns one bar for each step, in the same order, and possibly a last bar without a step.
 *
 * A deferred or a job is stored only together with its result, which has two consequences:
 *
 * - It is not known when the workflow began to wait for it. The bar assumes that the wait began when the
 *   previous step ended.
 * - While the workflow is still waiting, there is no step for it. So if a workflow is suspended although all
 *   its steps have ended, an extra bar shows that wait.
 */
export const barsOf = (
  workflow: Pick<Details, "endedMillis" | "startedMillis" | "state" | "steps">,
  nowMillis: number
): ReadonlyArray<Bar> => {
  const { steps } = workflow
  const stepEnds = steps.flatMap((step) => step.endedMillis ?? [])
  /** The latest end of a step before this time, or the start of the workflow if there is none. */
  const lastEndBefore = (atMillis: number) =>
    Math.max(workflow.startedMillis, ...stepEnds.filter((endMillis) => endMillis < atMillis))
  const makeBar = (step: Step | undefined, fromMillis: number): Bar => ({
    step,
    isWait: step?.kind !== "activity" && step?.kind !== "child",
    fromMillis,
    // A step that has not ended extends to the end of the workflow, or else to the present.
    toMillis: Math.max(fromMillis, step?.endedMillis ?? workflow.endedMillis ?? nowMillis)
  })

  const bars = steps.map((step) => {
    const isStartUnknown = step.kind === "deferred" || step.kind === "job"
    return makeBar(step, isStartUnknown ? lastEndBefore(step.startedMillis) : step.startedMillis)
  })
  const hasUnexplainedWait = workflow.state === "suspended" && stepEnds.length === steps.length
  return hasUnexplainedWait ? [...bars, makeBar(undefined, lastEndBefore(Infinity))] : bars
}

/** Where the steps of a workflow are on its timeline. */
import type { Details, Step } from "@effect-raft/workflows/RaftWorkflows"

export interface Bar {
  /** `undefined` for the wait of a suspended workflow that no step explains. */
  readonly step: Step | undefined
  readonly isWait: boolean
  readonly fromMillis: number
  readonly toMillis: number
}

/**
 * A deferred and a job are stored only with their result. The workflow has waited for it since the previous
 * step ended.
 */
const hasNoStart = ({ kind }: Step): boolean => kind === "deferred" || kind === "job"

type Run = Pick<Details, "endedMillis" | "startedMillis" | "state" | "steps">

export const barsOf = (
  { endedMillis, startedMillis, state, steps }: Run,
  nowMillis: number
): ReadonlyArray<Bar> => {
  const ends = steps.flatMap((step) => step.endedMillis ?? [])
  const lastEndBefore = (atMillis: number) => Math.max(startedMillis, ...ends.filter((end) => end < atMillis))
  const bar = (step: Step | undefined, fromMillis: number): Bar => ({
    step,
    isWait: step?.kind !== "activity" && step?.kind !== "child",
    fromMillis,
    toMillis: Math.max(fromMillis, step?.endedMillis ?? endedMillis ?? nowMillis)
  })
  const bars = steps.map((step) =>
    bar(step, hasNoStart(step) ? lastEndBefore(step.startedMillis) : step.startedMillis)
  )
  return state === "suspended" && ends.length === steps.length
    ? [...bars, bar(undefined, lastEndBefore(Infinity))]
    : bars
}

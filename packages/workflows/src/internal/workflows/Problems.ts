/**
 * Reports a problem of a workflow that no caller would see. It is logged, at most a few times a minute for
 * each workflow's name, and passed to `OnDefect`, which fails a test.
 */
import { BoundedLog, OnDefect } from "@effect-raft/core/unstable"
import * as Effect from "effect/Effect"

export type Report = (workflowName: string, executionId: string, problem: string) => Effect.Effect<void>

/** Each `Report` has its own limit, so that one kind of problem can't crowd another out of the log. */
export const makeReport: Effect.Effect<Report> = OnDefect.useSync((onDefect) => {
  const logError = BoundedLog.make("Error")
  return (workflowName, executionId, problem) =>
    Effect.suspend(() => {
      const what = `The workflow ${workflowName}`
      // A test's error continues this with "failed", but the workflow itself may well succeed.
      onDefect(`A check of the workflow ${workflowName}`, new Error(problem))
      return logError(what, `${what} (${executionId}): ${problem}`)
    })
})

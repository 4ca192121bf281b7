/**
 * Draws the steps of a workflow as a Gantt chart, with one row for each step. The user can expand a row to
 * read the step's result or error.
 *
 * `bars.ts` computes when each bar begins and ends. One bar may have no step: it stands for the current wait
 * of a suspended workflow, for a deferred or a job, which is stored as a step only once it has finished.
 */
import type { Details } from "@effect-raft/workflows/RaftWorkflows"
import { useSignal } from "@preact/signals"
import { formatCount } from "../format.ts"
import * as state from "../state.ts"
import { type Bar, barsOf } from "./bars.ts"
import { Badge } from "./parts.tsx"
import { hrefOfOne } from "./route.ts"
import { indented, inDate, inDuration } from "./texts.ts"

export const Timeline = ({ workflow }: { readonly workflow: Details }) => {
  const { endedMillis, omittedSteps, startedMillis } = workflow
  // The time comes from the server's latest report, because the browser's clock may differ.
  const nowMillis = state.frame.value?.atMillis ?? startedMillis
  const bars = barsOf(workflow, nowMillis)
  // The axis begins at the start of the workflow. Its length is at least 1, to avoid a division by zero.
  const axisEndMillis = Math.max(endedMillis ?? nowMillis, ...bars.map(({ toMillis }) => toMillis))
  const axisMillis = Math.max(1, axisEndMillis - startedMillis)
  const percentOf = (atMillis: number) => (100 * Math.max(0, atMillis - startedMillis)) / axisMillis
  return (
    <section class="timeline">
      <h2>Steps</h2>
      {bars.length === 0 ? (
        <p class="soft">No steps are stored.</p>
      ) : (
        <div class="step axis soft" aria-hidden="true">
          <span class="track">
            {[0, 0.5, 1].map((fraction) => (
              <span key={fraction}>{fraction === 0 ? "0" : inDuration(fraction * axisMillis)}</span>
            ))}
          </span>
        </div>
      )}
      {omittedSteps > 0 && <p class="soft">{`${formatCount(omittedSteps)} earlier steps are not shown.`}</p>}
      <ol>
        {bars.map((bar) => (
          <Row key={keyOf(bar)} bar={bar} percentOf={percentOf} />
        ))}
      </ol>
    </section>
  )
}

/** Identifies a row across polls, so that it stays expanded when other steps are added. */
const keyOf = ({ step }: Bar): string =>
  JSON.stringify([step?.kind, step?.name, step?.attempt, step?.childId])

/** The text after the name of a step: its kind, with its attempt or the time until a timer fires. */
const captionOf = ({ step }: Bar): string => {
  if (step === undefined) return "for a deferred or a job"
  if (step.attempt > 1) return `${step.kind}, attempt ${step.attempt}`
  if (step.dueMillis === null || step.endedMillis !== null) return step.kind
  // The step is a timer that has not fired. The age of a time in the future is negative.
  const remainingMillis = -state.ageOf(step.dueMillis)
  return remainingMillis > 0 ? `timer, fires in ${inDuration(remainingMillis)}` : step.kind
}

interface RowProps {
  readonly bar: Bar
  /** Converts a time to its position on the axis, from 0 to 100. */
  readonly percentOf: (atMillis: number) => number
}

const Row = ({ bar, percentOf }: RowProps) => {
  const { fromMillis, isWait, step, toMillis } = bar
  // A workflow can have hundreds of steps, so their details are rendered only when a row is expanded.
  const isOpen = useSignal(false)
  const stepState = step?.state ?? "suspended"
  // `look.css` positions the bar with these two variables.
  const position = { "--from": `${percentOf(fromMillis)}%`, "--to": `${percentOf(toMillis)}%` }
  return (
    <li>
      <details
        onToggle={({ currentTarget }) => {
          isOpen.value = currentTarget.open
        }}
      >
        <summary class="step">
          <span class="label" title={step?.name}>
            <b>{step?.name ?? "Waiting"}</b> <span class="soft">{captionOf(bar)}</span>
          </span>
          <Badge state={stepState} />
          <span class="track">
            <span class={`bar ${stepState}${isWait ? " wait" : ""}`} style={position} />
          </span>
          <span class="took soft">{inDuration(toMillis - fromMillis)}</span>
        </summary>
        {isOpen.value && <StepDetails bar={bar} />}
      </details>
    </li>
  )
}

const StepDetails = ({ bar: { fromMillis, step } }: { readonly bar: Bar }) => {
  const due = step?.dueMillis == null ? "" : `, due ${inDate(step.dueMillis)}`
  return (
    <div class="inside">
      <p class="soft">{`Started ${inDate(fromMillis)}${due}`}</p>
      {step?.childId != null && <a href={hrefOfOne(step.childId)}>Open the child workflow</a>}
      {step?.error != null && <pre>{step.error}</pre>}
      {step?.result != null && <pre>{indented(step.result)}</pre>}
    </div>
  )
}

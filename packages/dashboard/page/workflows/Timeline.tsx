/** The steps of a workflow as bars over time. A step can be opened to read its result or error. */
import type { Details } from "@effect-raft/workflows/RaftWorkflows"
import { useSignal } from "@preact/signals"
import { formatCount } from "../sentences.ts"
import * as state from "../state.ts"
import { type Bar, barsOf } from "./bars.ts"
import { Badge } from "./parts.tsx"
import { hrefOfOne } from "./route.ts"
import { indented, inDate, inDuration } from "./texts.ts"

export const Timeline = ({ workflow }: { readonly workflow: Details }) => {
  const { endedMillis, omittedSteps, startedMillis } = workflow
  const nowMillis = state.frame.value?.atMillis ?? startedMillis
  const bars = barsOf(workflow, nowMillis)
  const lastMillis = Math.max(endedMillis ?? nowMillis, ...bars.map(({ toMillis }) => toMillis))
  const spanMillis = Math.max(1, lastMillis - startedMillis)
  const percentOf = (atMillis: number) => (100 * Math.max(0, atMillis - startedMillis)) / spanMillis
  return (
    <section class="timeline">
      <h2>Steps</h2>
      {bars.length === 0 ? (
        <p class="soft">No steps are stored.</p>
      ) : (
        <div class="step axis soft" aria-hidden="true">
          <span class="track">
            {[0, 0.5, 1].map((part) => (
              <span key={part}>{part === 0 ? "0" : inDuration(part * spanMillis)}</span>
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

const keyOf = ({ step }: Bar): string =>
  JSON.stringify([step?.kind, step?.name, step?.attempt, step?.childId])

const noteOf = ({ step }: Bar): string => {
  if (step === undefined) return "for a deferred or a job"
  if (step.attempt > 1) return `${step.kind}, attempt ${step.attempt}`
  const leftMillis = step.dueMillis === null || step.endedMillis !== null ? 0 : -state.ageOf(step.dueMillis)
  return leftMillis > 0 ? `timer, fires in ${inDuration(leftMillis)}` : step.kind
}

const Row = ({ bar, percentOf }: { readonly bar: Bar; readonly percentOf: (atMillis: number) => number }) => {
  const { fromMillis, isWait, step, toMillis } = bar
  const isOpen = useSignal(false)
  const progress = step?.state ?? "suspended"
  const place = { "--from": `${percentOf(fromMillis)}%`, "--to": `${percentOf(toMillis)}%` }
  return (
    <li>
      <details
        onToggle={({ currentTarget }) => {
          isOpen.value = currentTarget.open
        }}
      >
        <summary class="step">
          <span class="label" title={step?.name}>
            <b>{step?.name ?? "Waiting"}</b> <span class="soft">{noteOf(bar)}</span>
          </span>
          <Badge state={progress} />
          <span class="track">
            <span class={`bar ${progress}${isWait ? " wait" : ""}`} style={place} />
          </span>
          <span class="took soft">{inDuration(toMillis - fromMillis)}</span>
        </summary>
        {isOpen.value && (
          <div class="inside">
            <p class="soft">
              {`Started ${inDate(fromMillis)}${step?.dueMillis == null ? "" : `, due ${inDate(step.dueMillis)}`}`}
            </p>
            {step?.childId != null && <a href={hrefOfOne(step.childId)}>Open the child workflow</a>}
            {step?.error != null && <pre>{step.error}</pre>}
            {step?.result != null && <pre>{indented(step.result)}</pre>}
          </div>
        )}
      </details>
    </li>
  )
}

/**
 * The view of one workflow execution: its state, the buttons that act on it, its error, its steps, its result
 * and its payload. It renders what `data.ts` has read. Until the first read has succeeded, it has only a
 * generic heading above the id.
 */
import type { Details } from "@effect-raft/workflows/RaftWorkflows"
import { Actions } from "./Actions.tsx"
import * as data from "./data.ts"
import { takeFocus } from "./parts.tsx"
import { hrefOfList, hrefOfOne } from "./route.ts"
import { indented, inDate, inDuration } from "./texts.ts"
import { Timeline } from "./Timeline.tsx"

/** The words that follow a workflow's name in the headline. */
const statePhrases = {
  running: "is running",
  suspended: "is suspended",
  completed: "has completed",
  failed: "has failed",
  interrupted: "was interrupted"
}

const headline = ({ isInterrupting, name, state }: Details): string =>
  `${name} ${isInterrupting ? "is being interrupted" : statePhrases[state]}.`

interface Props {
  /** The execution id. */
  readonly id: string
  /**
   * Why the user may not change workflows, which is shown instead of the buttons; `undefined` if they may.
   */
  readonly blocker: string | undefined
}

export const One = ({ id, blocker }: Props) => {
  const { value: workflow } = data.details
  return (
    <>
      <div class="verdict run">
        <div>
          <a href={hrefOfList(data.lastFilter.value)}>Back to the list</a>
          <h1 ref={takeFocus} tabIndex={-1} aria-live="polite">
            {workflow === undefined ? "Workflow" : headline(workflow)}
          </h1>
          <p class="soft">{id}</p>
        </div>
        {workflow !== undefined &&
          (blocker === undefined ? <Actions workflow={workflow} /> : <p class="soft">{blocker}</p>)}
      </div>
      {workflow !== undefined && (
        <div class="workflows">
          <div>
            {workflow.error !== null && <TextSection title="Error" text={workflow.error} />}
            <Timeline workflow={workflow} />
            {workflow.result !== null && <TextSection title="Result" text={indented(workflow.result)} />}
            <TextSection title="Payload" text={indented(workflow.payload)} />
          </div>
          <Facts workflow={workflow} />
        </div>
      )}
    </>
  )
}

const TextSection = ({ text, title }: { readonly title: string; readonly text: string }) => (
  <section aria-label={title} class={title === "Error" ? "error" : ""}>
    <h2>{title}</h2>
    {/* A long text scrolls, and must be focusable so that the keyboard can scroll it. */}
    <pre tabIndex={0}>{text}</pre>
  </section>
)

/** The side panel that says when and where the workflow runs, and which workflow has started it. */
const Facts = ({ workflow }: { readonly workflow: Details }) => {
  const { endedMillis, parent, runner, shard, startedMillis } = workflow
  // The keys are the labels, in the order in which they are shown.
  const facts = {
    Started: inDate(startedMillis),
    ...(endedMillis !== null && {
      Ended: inDate(endedMillis),
      Took: inDuration(endedMillis - startedMillis)
    }),
    ...(parent !== null && { Parent: <a href={hrefOfOne(parent.id)}>{parent.name}</a> }),
    Shard: shard,
    Runner: runner ?? "none"
  }
  return (
    <section>
      <h2>Execution</h2>
      {Object.entries(facts).map(([label, value]) => (
        <p key={label} class="pair">
          <span class="soft">{label}</span> <span>{value}</span>
        </p>
      ))}
    </section>
  )
}

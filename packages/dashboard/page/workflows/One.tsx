/** One workflow: its error, its steps, its payload and its result. */
import type { Details } from "@effect-raft/workflows/RaftWorkflows"
import { Actions } from "./Actions.tsx"
import * as data from "./data.ts"
import { Problem, takeFocus } from "./parts.tsx"
import { hrefOfList, hrefOfOne } from "./route.ts"
import { indented, inDate, inDuration } from "./texts.ts"
import { Timeline } from "./Timeline.tsx"

const predicates = {
  running: "is running",
  suspended: "is suspended",
  completed: "has completed",
  failed: "has failed",
  interrupted: "was interrupted"
}

const headline = ({ isInterrupting, name, state }: Details): string =>
  `${name} ${isInterrupting ? "is being interrupted" : predicates[state]}.`

export const One = ({ id, blocker }: { readonly id: string; readonly blocker: string | undefined }) => {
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
      <Problem />
      {workflow !== undefined && (
        <div class="workflows">
          <div>
            {workflow.error !== null && <Text title="Error" text={workflow.error} />}
            <Timeline workflow={workflow} />
            {workflow.result !== null && <Text title="Result" text={indented(workflow.result)} />}
            <Text title="Payload" text={indented(workflow.payload)} />
          </div>
          <Facts workflow={workflow} />
        </div>
      )}
    </>
  )
}

const Text = ({ text, title }: { readonly title: string; readonly text: string }) => (
  <section aria-label={title} class={title === "Error" ? "error" : ""}>
    <h2>{title}</h2>
    {/* It may scroll, also by keyboard. */}
    <pre tabIndex={0}>{text}</pre>
  </section>
)

const Facts = ({ workflow }: { readonly workflow: Details }) => {
  const { endedMillis, parent, runner, shard, startedMillis } = workflow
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
      {Object.entries(facts).map(([name, value]) => (
        <p key={name} class="pair">
          <span class="soft">{name}</span> <span>{value}</span>
        </p>
      ))}
    </section>
  )
}

/** The buttons of a workflow. Each asks first, and says what follows: even a retry repeats side effects. */
import type { Details } from "@effect-raft/workflows/RaftWorkflows"
import { useSignal } from "@preact/signals"
import { useEffect, useRef } from "preact/hooks"
import * as data from "./data.ts"
import { capitalized } from "./texts.ts"

const questions = {
  retry: {
    consequence: "The failed steps get one more attempt. Completed steps are not repeated.",
    option: { name: "fromStart", label: "Discard all steps and children, and run it from the start" }
  },
  interrupt: {
    consequence: "A running activity finishes, then the compensations run. The workflow does not continue.",
    option: undefined
  },
  delete: {
    consequence:
      "Its steps, timers, jobs and children are deleted too, and its idempotency key can run again. This cannot be undone.",
    option: { name: "force", label: "Even if it has not completed (skips compensations)" }
  }
} satisfies Record<data.Action, object>

export const Actions = ({ workflow }: { readonly workflow: Details }) => {
  const asked = useSignal<data.Action | undefined>(undefined)
  const ask = (action: data.Action | undefined) => () => {
    asked.value = action
  }
  const { isInterrupting, state } = workflow
  // One that has failed may only be paused by `Workflow.SuspendOnFailure`.
  const mayInterrupt = state !== "completed" && state !== "interrupted" && !isInterrupting
  return (
    <div class="buttons">
      <button class={state === "failed" ? "main" : ""} disabled={state !== "failed"} onClick={ask("retry")}>
        Retry
      </button>
      <button class="harm" disabled={!mayInterrupt} onClick={ask("interrupt")}>
        Interrupt
      </button>
      <button class="harm" onClick={ask("delete")}>
        Delete
      </button>
      {asked.value !== undefined && (
        <Question action={asked.value} workflow={workflow} onClose={ask(undefined)} />
      )}
    </div>
  )
}

const Question = (props: {
  readonly action: data.Action
  readonly workflow: Details
  readonly onClose: () => void
}) => {
  const { action, onClose, workflow } = props
  const { consequence, option } = questions[action]
  const dialog = useRef<HTMLDialogElement>(null)
  const checkbox = useRef<HTMLInputElement>(null)
  const cancel = useRef<HTMLButtonElement>(null)
  const problem = useSignal("")
  const isWaiting = useSignal(false)
  useEffect(() => {
    dialog.current?.showModal()
    cancel.current?.focus()
  }, [])
  const confirm = async (): Promise<void> => {
    if (isWaiting.value) return
    problem.value = ""
    isWaiting.value = true
    const options = option === undefined ? {} : { [option.name]: checkbox.current?.checked }
    problem.value = await data.act(workflow.id, action, options)
    isWaiting.value = false
    if (problem.value === "") dialog.current?.close()
  }
  return (
    <dialog ref={dialog} aria-labelledby="question" onClose={onClose}>
      <h2 id="question">{`${capitalized(action)} ${workflow.name}?`}</h2>
      <p>{consequence}</p>
      {option !== undefined && (
        <label>
          <input ref={checkbox} type="checkbox" />
          {option.label}
        </label>
      )}
      <p class="bad" role="alert">
        {problem.value}
      </p>
      <div class="answers">
        <button ref={cancel} onClick={() => dialog.current?.close()}>
          {isWaiting.value ? "Close" : "Cancel"}
        </button>
        {/* Not `disabled`: it would lose the focus. */}
        <button class="main" aria-disabled={isWaiting.value} onClick={() => void confirm()}>
          {capitalized(action)}
        </button>
      </div>
    </dialog>
  )
}

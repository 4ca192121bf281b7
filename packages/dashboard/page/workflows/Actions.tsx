/**
 * The buttons that retry, interrupt or delete a workflow, on that workflow's page. Each button opens a dialog
 * that explains the consequences and asks for confirmation. Even a retry needs one, because it can repeat
 * side effects. If the action fails, the dialog stays open, and a notice says why.
 */
import type { Details } from "@effect-raft/workflows/RaftWorkflows"
import { useSignal } from "@preact/signals"
import { useEffect, useRef } from "preact/hooks"
import { ActionButton } from "../ActionButton.tsx"
import * as data from "./data.ts"
import { capitalized } from "./texts.ts"

/**
 * What the dialog says for each action. Each of `options` is a checkbox, whose `name` is the field that it
 * sets in the body of the request.
 */
const confirmations = {
  retry: {
    consequence: "The failed steps get one more attempt. Completed steps are not repeated.",
    options: [
      { name: "fromStart", label: "Run it from the start, and repeat all its steps and its own children" },
      {
        name: "force",
        label:
          "Retry it although its compensations or finalizers have run, or a child from an earlier release may have expired"
      }
    ]
  },
  interrupt: {
    consequence: "A running activity finishes, then the compensations run. The workflow does not continue.",
    options: []
  },
  delete: {
    consequence:
      "Its steps and timers are deleted too, but not its children. Its idempotency key stays taken until it expires. This cannot be undone.",
    options: [{ name: "force", label: "Even if it has not completed (skips compensations)" }]
  }
} satisfies Record<data.Action, object>

export const Actions = ({ workflow }: { readonly workflow: Details }) => {
  // The action whose dialog is open, if any.
  const actionToConfirm = useSignal<data.Action | undefined>(undefined)
  const openDialog = (action: data.Action): void => {
    actionToConfirm.value = action
  }
  const removeDialog = (): void => {
    actionToConfirm.value = undefined
  }
  const { isInterrupting, state } = workflow
  // A workflow that `Workflow.SuspendOnFailure` has suspended also counts as failed, and it can still be
  // interrupted. The page cannot tell it from one that has ended, so the button is enabled for both.
  const mayInterrupt = state !== "completed" && state !== "interrupted" && !isInterrupting
  return (
    <div class="buttons">
      <button
        class={state === "failed" ? "main" : ""}
        disabled={state !== "failed"}
        onClick={() => openDialog("retry")}
      >
        Retry
      </button>
      <button class="harm" disabled={!mayInterrupt} onClick={() => openDialog("interrupt")}>
        Interrupt
      </button>
      <button class="harm" onClick={() => openDialog("delete")}>
        Delete
      </button>
      {actionToConfirm.value !== undefined && (
        <ConfirmationDialog action={actionToConfirm.value} workflow={workflow} onClose={removeDialog} />
      )}
    </div>
  )
}

/**
 * A modal dialog that opens when it is mounted, and sends the action when the user confirms it. `onClose` is
 * called however it closes: after a success, by its button, or by the Escape key.
 */
const ConfirmationDialog = (props: {
  readonly action: data.Action
  readonly workflow: Details
  readonly onClose: () => void
}) => {
  const { action, onClose, workflow } = props
  const { consequence, options } = confirmations[action]
  const dialog = useRef<HTMLDialogElement>(null)

  const cancelButton = useRef<HTMLButtonElement>(null)
  // Whether the request is in flight.
  const isWaiting = useSignal(false)

  useEffect(() => {
    dialog.current?.showModal()
    // Start on "Cancel", so that a stray press of Enter does no harm.
    cancelButton.current?.focus()
  }, [])

  const confirm = async (): Promise<string | undefined> => {
    isWaiting.value = true
    const checkboxes = Array.from(dialog.current!.querySelectorAll("input"))
    const body = Object.fromEntries(checkboxes.map(({ checked, name }) => [name, checked]))
    const problem = await data.act(workflow.id, action, body)
    isWaiting.value = false
    if (problem === undefined) dialog.current?.close()
    // The user may have closed the dialog, so the notice names the action.
    return problem && `${capitalized(action)} ${workflow.name}: ${problem}`
  }

  return (
    <dialog ref={dialog} aria-labelledby="question" onClose={onClose}>
      <h2 id="question">{`${capitalized(action)} ${workflow.name}?`}</h2>
      <p>{consequence}</p>
      {options.map(({ label, name }) => (
        <label key={name}>
          <input name={name} type="checkbox" />
          {label}
        </label>
      ))}
      <div class="answers">
        {/* A request that has been sent cannot be cancelled, so the label changes. */}
        <button ref={cancelButton} onClick={() => dialog.current?.close()}>
          {isWaiting.value ? "Close" : "Cancel"}
        </button>
        <ActionButton class="main harm" action={confirm}>
          {capitalized(action)}
        </ActionButton>
      </div>
    </dialog>
  )
}

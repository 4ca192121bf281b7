/**
 * The large dialog in which the schedule, the methods and the rows of a state machine are shown, and the
 * buttons that turn the pages of a list.
 */
import type { ComponentChildren } from "preact"
import { useEffect, useRef } from "preact/hooks"

/**
 * A modal dialog that opens when it is mounted. Its size does not depend on its content, so that an answer
 * from the server moves none of its buttons. `footer` goes beside the button that closes it.
 */
export const Panel = (props: {
  readonly title: string
  readonly class: string
  readonly onClose: () => void
  readonly footer?: ComponentChildren
  readonly children: ComponentChildren
}) => {
  const dialog = useRef<HTMLDialogElement>(null)
  useEffect(() => dialog.current?.showModal(), [])
  return (
    <dialog ref={dialog} class={`panel ${props.class}`} aria-labelledby="panel-title" onClose={props.onClose}>
      <h2 id="panel-title">{props.title}</h2>
      {props.children}
      <div class="answers">
        {props.footer}
        <button onClick={() => dialog.current?.close()}>Close</button>
      </div>
    </dialog>
  )
}

/**
 * Says which part of a list is shown, and leads to the pages before and after it. The buttons use
 * `aria-disabled`, so that they keep the keyboard focus while a page loads.
 */
export const Pager = (props: {
  /** How many items are on the pages before this one. */
  readonly skipped: number
  readonly shown: number
  readonly total?: number | undefined
  readonly hasNext: boolean
  readonly onTurn: (step: -1 | 1) => void
}) => {
  const { hasNext, onTurn, shown, skipped, total } = props
  const range = `${(skipped + 1).toLocaleString("en")}–${(skipped + shown).toLocaleString("en")}`
  return (
    <div class="pager">
      <button aria-disabled={skipped === 0} onClick={() => skipped > 0 && onTurn(-1)}>
        Previous
      </button>
      <button aria-disabled={!hasNext} onClick={() => hasNext && onTurn(1)}>
        Next
      </button>
      <span class="soft" aria-live="polite">
        {shown > 0 && (total === undefined ? range : `${range} of ${total.toLocaleString("en")}`)}
      </span>
    </div>
  )
}

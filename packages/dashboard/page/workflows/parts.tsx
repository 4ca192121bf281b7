/**
 * Small pieces that belong to both views of workflows: the list (`List.tsx`) and one workflow (`One.tsx`).
 */
import type { State } from "@effect-raft/workflows/RaftWorkflows"
import * as data from "./data.ts"
import { capitalized } from "./texts.ts"

/** The state of a workflow or a step, as a word. `look.css` puts a symbol for the state in front of it. */
export const Badge = ({ state }: { readonly state: State }) => (
  <span class={`badge ${state}`}>{capitalized(state)}</span>
)

/** An alert that says why the last read of the workflows has failed, if it has. */
export const Problem = () =>
  data.problem.value === "" ? null : (
    <p class="lost" role="alert">
      {data.problem.value}
    </p>
  )

/**
 * The `ref` callback for the heading of a view. It scrolls to the top, as loading a new page would.
 *
 * When a link leads to another view, that link is removed, and the browser moves the focus to the body. In
 * that case the heading takes the focus, so that users of a keyboard or a screen reader continue from there.
 */
export const takeFocus = (heading: HTMLElement | null): void => {
  scrollTo(0, 0)
  if (document.activeElement === document.body) heading?.focus({ preventScroll: true })
}

/** What both views of workflows have. */
import type { State } from "@effect-raft/workflows/RaftWorkflows"
import * as data from "./data.ts"
import { capitalized } from "./texts.ts"

/** A state is a shape and a word. */
export const Badge = ({ state }: { readonly state: State }) => (
  <span class={`badge ${state}`}>{capitalized(state)}</span>
)

export const Problem = () =>
  data.problem.value === "" ? null : (
    <p class="lost" role="alert">
      {data.problem.value}
    </p>
  )

/** The link that has led to a view is gone, and the focus with it. */
export const takeFocus = (heading: HTMLElement | null): void => {
  scrollTo(0, 0)
  if (document.activeElement === document.body) heading?.focus({ preventScroll: true })
}

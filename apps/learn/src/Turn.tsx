/** The buttons through the parts of a story, from its end to the next story, and to the code. */
import * as state from "./state.ts"
import * as Story from "./Story.ts"

export const Back = () => (
  <button
    class="turn"
    disabled={state.section.value === 0}
    onClick={() => state.showSection(state.section.value - 1)}
  >
    Back
  </button>
)

export const Next = () => {
  const { value: here } = state.storyAt
  const { value: position } = state.section
  if (position < state.sections.value.length - 1) {
    return (
      <button class="turn main" onClick={() => state.showSection(position + 1)}>
        Next
      </button>
    )
  }
  const next = here < 0 ? undefined : state.stories[here + 1]
  return (
    <a class="button turn main" href={next === undefined ? "more.html" : `#${next.name}`}>
      {next === undefined ? "More" : "Next"}
      {next !== undefined && <span class="wide">{Story.titleOf(next)}</span>}
    </a>
  )
}

/** Leads to the function behind the current step. The browser's back button returns to this moment. */
export const Rule = (props: { readonly class: string }) => {
  const rule = state.sections.value[state.section.value]?.rule
  if (rule === undefined) return null
  return (
    <a class={props.class} href={`rules.html#${rule}`} onClick={state.remember}>
      The rule
      <span class="wide">
        : <code>{rule}</code>
      </span>
    </a>
  )
}

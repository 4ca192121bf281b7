/**
 * The controls with which the reader turns the pages of a story. "Back" and "Next" move between its sections,
 * each of which is a paragraph with the events that it describes. "The rule" leads to the library's code.
 */
import * as state from "./state.ts"
import * as Story from "./Story.ts"

/** Shows the previous section. */
export const Back = () => (
  <button
    class="turn"
    disabled={state.sectionIndex.value === 0}
    onClick={() => state.showSection(state.sectionIndex.value - 1)}
  >
    Back
  </button>
)

/**
 * Plays the next section. In the last section it opens the next story instead, or the page "More" if no story
 * follows. It stays a button there, because a link in its place would not inherit the keyboard's focus.
 */
export const Next = () => {
  const storyIndex = state.storyIndex.value
  const sectionIndex = state.sectionIndex.value
  if (sectionIndex < state.sections.value.length - 1) {
    return (
      <button class="turn main" onClick={() => state.showSection(sectionIndex + 1)}>
        Next
      </button>
    )
  }
  // A test's scenario is not in the list of stories, so it has no successor.
  const nextStory = storyIndex < 0 ? undefined : state.stories[storyIndex + 1]
  const address = nextStory === undefined ? "more.html" : `#${nextStory.name}`
  return (
    <button class="turn main" onClick={() => location.assign(address)}>
      {nextStory === undefined ? "More" : "Next"}
      {nextStory !== undefined && <span class="wide">{Story.titleOf(nextStory)}</span>}
    </button>
  )
}

/**
 * A link to the source of the current section's _rule_: the function of the library that decides what happens
 * in it. A click first saves the current time in the URL, so that the browser's back button returns to this
 * moment.
 */
export const Rule = (props: { readonly class: string }) => {
  const rule = state.sections.value[state.sectionIndex.value]?.rule
  if (rule === undefined) return null
  return (
    <a class={props.class} href={`rules.html#${rule}`} onClick={state.saveInUrl}>
      The rule
      <span class="wide">
        : <code>{rule}</code>
      </span>
    </a>
  )
}

/**
 * The layout of the learn page: the story's text on the left, the cluster in the middle, the logs on the
 * right, and the timeline below. Everything that it shows comes from the signals in `state.ts`.
 *
 * A _section_ is one paragraph of a story, together with the events that it describes. Elements with the
 * class `wide` are shown only on a wide screen, and those with the class `phone` only on a narrow one.
 */
import { computed } from "@preact/signals"
import { useLayoutEffect, useRef } from "preact/hooks"
import { Changes } from "./Changes.tsx"
import { Cluster } from "./picture/Cluster.tsx"
import { Logs } from "./picture/Logs.tsx"
import * as state from "./state.ts"
import * as Story from "./Story.ts"
import { Timeline } from "./Timeline.tsx"
import { Back, Next, Rule } from "./Turn.tsx"
import { linesOf } from "./wording.ts"

export const Page = () => (
  <>
    <Header />
    <main class={state.isChanging.value ? "changing" : ""}>
      <StoryText />
      <figure>
        <Cluster nodes={state.nodes} flights={state.flights} apart={state.apart} atMillis={state.atMillis} />
      </figure>
      <aside>
        <section>
          <h2>Their logs</h2>
          <p class="key soft">
            Filled is committed, open may still be lost. A dot begins a term.
            {state.isSimulated.value && " At =, a starting node compares its state with the others."}
          </p>
          <Logs nodes={logNodes} columns={logColumns} />
        </section>
        {state.isChanging.value ? <Changes /> : <RecentMessages />}
      </aside>
    </main>
    <Timeline />
  </>
)

const logNodes = state.staggered(state.nodes, "logs")

const minLogColumns = 7
const maxLogColumns = 12

/**
 * How many entries of each log are shown: enough for the longest log at the recording's end, within limits.
 */
const logColumns = computed(() => {
  const finalLengths = state.recording.value.nodes.map(({ moments }) => moments.at(-1)?.lastIndex ?? 0)
  return Math.min(maxLogColumns, Math.max(minLogColumns, ...finalLengths))
})

/** The navigation. The stories are a drop-down list on a phone, and a row of links on a wide screen. */
const Header = () => {
  const storyIndex = state.storyIndex.value
  return (
    <header>
      <a class="mark" href={`#${state.stories[0]!.name}`}>
        effect-raft
      </a>
      <select
        class="phone"
        aria-label="Story"
        value={state.stories[storyIndex]?.name ?? ""}
        onChange={({ currentTarget }) => location.assign(`#${currentTarget.value}`)}
      >
        {storyIndex < 0 && (
          <option value="" disabled>
            Stories
          </option>
        )}
        {state.stories.map((story, index) => (
          <option key={story.name} value={story.name}>{`${index + 1}. ${Story.labelOf(story)}`}</option>
        ))}
      </select>
      <button class="link-button" onClick={state.startSimulation}>
        Try it yourself
      </button>
      <a class="wide" href="go.html">
        From Go to Effect
      </a>
      <a href="more.html">More</a>
      <nav aria-label="Stories">
        <ol>
          {state.stories.map((story, index) => (
            <li key={story.name}>
              <a
                href={`#${story.name}`}
                title={Story.titleOf(story)}
                aria-current={index === storyIndex ? "page" : undefined}
              >
                <b>{index + 1}</b> {Story.labelOf(story)}
              </a>
            </li>
          ))}
        </ol>
      </nav>
    </header>
  )
}

/** Any warning about the link, the title, and the sections. A click on a section plays it. */
const StoryText = () => {
  const sections = state.sections.value
  const sectionIndex = state.sectionIndex.value
  const list = useRef<HTMLOListElement>(null)
  useLayoutEffect(() => keepInView(list.current!, sectionIndex), [sections, sectionIndex])
  return (
    <section class="text">
      {state.isLinkDamaged.value && <p role="alert">This link is damaged. Here is the first story.</p>}
      {state.isLinkFromOtherVersion.value && (
        <p role="alert">
          This link comes from another version of effect-raft, in which the cluster did other things.
        </p>
      )}
      <h1>{state.title.value}</h1>
      {state.isSimulated.value && (
        <p>
          These are real nodes of effect-raft on a simulated network, five times slower than real time.
          <span class="wide">
            {" "}
            Stop them, cut them off and write commands. You can go back to any moment and try something else.
          </span>
        </p>
      )}
      <ol class="sections" ref={list}>
        {sections.map(({ prose }, index) => (
          <li
            key={index}
            class={index === sectionIndex ? "now" : ""}
            aria-current={index === sectionIndex ? "step" : undefined}
          >
            <button class="plain" onClick={() => state.showSection(index)}>
              <span class="number">{index + 1}</span>
              <span>{prose}</span>
            </button>
            {index === sectionIndex && <Rule class="rule wide" />}
          </li>
        ))}
      </ol>
      {sections.length > 1 && (
        <div class="turns wide">
          <Back />
          <Next />
        </div>
      )}
    </section>
  )
}

/**
 * Scrolls the list so that an item is in its middle, or at its top if the item is too high. That is repeated
 * whenever a size changes, as when the font has loaded, until the returned function is called.
 */
const keepInView = (list: HTMLElement, index: number): (() => void) | undefined => {
  const item = list.children[index]
  if (!(item instanceof HTMLElement)) return undefined
  const observer = new ResizeObserver(() => {
    const spareHeight = Math.max(0, list.clientHeight - item.offsetHeight)
    list.scrollTop = item.offsetTop - list.offsetTop - spareHeight / 2
  })
  observer.observe(list)
  observer.observe(item)
  return () => observer.disconnect()
}

/**
 * The number of messages that have been sent up to the current time. `RecentMessages` reads this instead of
 * the time, which would make it render in every frame.
 */
const sentCount = computed(
  () =>
    state.recording.value.flights.findLastIndex(({ sentMillis }) => sentMillis <= state.atMillis.value) + 1
)

const maxMessageLines = 4

/** The latest messages of the current section in plain words, with the newest last. */
const RecentMessages = () => {
  const sectionStartMillis = state.sections.value[state.sectionIndex.value]?.fromMillis ?? 0
  const sent = state.recording.value.flights.slice(0, sentCount.value)
  const lines = linesOf(sent, sectionStartMillis).slice(-maxMessageLines)
  return (
    <section class="said">
      <h2>What they say</h2>
      <ol>
        {lines.map(({ from, isLost, name, text, to }, index) => (
          <li key={index}>
            <b>{from}</b> to <b>{to.join(" ")}</b>
            {isLost && <em> lost</em>} <code class="soft">{name}</code>
            <br />
            {text}
          </li>
        ))}
        {lines.length === 0 && <li class="soft">No messages in this step so far.</li>}
      </ol>
    </section>
  )
}

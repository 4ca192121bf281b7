/** The page: the story on the left, the cluster in the middle, the logs on the right, and the run below. */
import { computed } from "@preact/signals"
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
      <Text />
      <figure>
        <Cluster nodes={state.nodes} flights={state.flights} apart={state.apart} atMillis={state.atMillis} />
      </figure>
      <aside>
        <section>
          <h2>Their logs</h2>
          <p class="key soft">Filled is committed, open may still be lost. A dot begins a term.</p>
          <Logs nodes={nodes} places={places} />
        </section>
        {state.isChanging.value ? <Changes /> : <Said />}
      </aside>
    </main>
    <Timeline />
  </>
)

const nodes = state.inTurn(state.nodes, 0)

/** There is space for the longest log of the story, within limits. */
const places = computed(() => {
  const lengths = state.recording.value.nodes.map(({ moments }) => moments.at(-1)?.lastIndex ?? 0)
  return Math.min(12, Math.max(7, ...lengths))
})

const Header = () => {
  const { value: here } = state.storyAt
  return (
    <header>
      <a class="mark" href={`#${state.stories[0]!.name}`}>
        effect-raft
      </a>
      <select
        class="phone"
        aria-label="Story"
        value={state.stories[here]?.name ?? ""}
        onChange={({ currentTarget }) => location.assign(`#${currentTarget.value}`)}
      >
        {here < 0 && (
          <option value="" disabled>
            Stories
          </option>
        )}
        {state.stories.map((story, at) => (
          <option key={story.name} value={story.name}>{`${at + 1}. ${Story.labelOf(story)}`}</option>
        ))}
      </select>
      <button class="link-button" onClick={state.startOwnRun}>
        Try it yourself
      </button>
      <a class="wide" href="go.html">
        From Go to Effect
      </a>
      <a href="more.html">More</a>
      <nav aria-label="Stories">
        <ol>
          {state.stories.map((story, at) => (
            <li key={story.name}>
              <a
                href={`#${story.name}`}
                title={Story.titleOf(story)}
                aria-current={at === here ? "page" : undefined}
              >
                <b>{at + 1}</b> {Story.labelOf(story)}
              </a>
            </li>
          ))}
        </ol>
      </nav>
    </header>
  )
}

const Text = () => {
  const { value: sections } = state.sections
  const { value: now } = state.section
  return (
    <section class="text">
      {state.isDamaged.value && <p role="alert">This link is damaged. Here is the first story.</p>}
      {state.isOtherRun.value && (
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
      <ol class="sections">
        {sections.map(({ prose }, at) => (
          <li key={at} class={at === now ? "now" : ""} aria-current={at === now ? "step" : undefined}>
            <button class="plain" onClick={() => state.showSection(at)}>
              <span class="number">{at + 1}</span>
              <span>{prose}</span>
            </button>
            {at === now && <Rule class="rule wide" />}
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

/** The number of messages that were sent until now. */
const sent = computed(
  () =>
    state.recording.value.flights.findLastIndex(({ sentMillis }) => sentMillis <= state.atMillis.value) + 1
)

/** The messages of this part of the story, newest last. */
const Said = () => {
  const fromMillis = state.sections.value[state.section.value]?.fromMillis ?? 0
  const lines = linesOf(state.recording.value.flights.slice(0, sent.value), fromMillis).slice(-4)
  return (
    <section class="said">
      <h2>What they say</h2>
      <ol>
        {lines.map(({ from, isLost, name, text, to }, at) => (
          <li key={at}>
            <b>{from}</b> to <b>{to.join(" ")}</b>
            {isLost && <em> lost</em>} <code class="soft">{name}</code>
            <br />
            {text}
          </li>
        ))}
        {lines.length === 0 && <li class="soft">Nothing yet. Press Play, or drag the line.</li>}
      </ol>
    </section>
  )
}

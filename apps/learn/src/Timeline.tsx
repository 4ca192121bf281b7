/**
 * The bottom of the learn page: the player's buttons, and below them the space-time diagram of the recording.
 * A vertical line marks the current time. An invisible slider covers the diagram, so that the reader can drag
 * the line to any moment.
 *
 * The _viewport_ is the range of time that the diagram shows. A _section_ is one paragraph of a story with
 * its events, and a _step_ is the `stepMillis` that each event of a story takes in the recording.
 */
import { stepMillis } from "./recording/ScriptRecording.ts"
import { computed, signal } from "@preact/signals"
import { useEffect, useRef } from "preact/hooks"
import { isNarrow, SpaceTime, type Viewport, xOf } from "./picture/SpaceTime.tsx"
import * as state from "./state.ts"
import { Back, Next, Rule } from "./Turn.tsx"

export const Timeline = () => {
  const container = useRef<HTMLDivElement>(null)
  useEffect(() => {
    const observer = new ResizeObserver(([entry]) => {
      if (entry !== undefined) width.value = entry.contentRect.width
    })
    if (container.current !== null) observer.observe(container.current)
    return () => observer.disconnect()
  }, [])
  return (
    <footer>
      <Controls />
      <div class="scrub" ref={container}>
        {isMeasured.value && (
          <>
            <Diagram />
            <div class="now-line" style={nowLineStyle} />
          </>
        )}
        <Slider />
      </div>
    </footer>
  )
}

// --- The viewport ---

/** The width of the diagram in pixels. It is 0 until the browser has measured it. */
const width = signal(0)
const isMeasured = computed(() => width.value > 0)

/**
 * The start of the viewport while the reader drags. It is frozen, or the diagram would move under the
 * pointer.
 */
const frozenStartMillis = signal<number | undefined>(undefined)

const narrowSpanMillis = 1600
const simulationSpanMillis = 3000

/** The length of the viewport. A wide screen shows a whole story, but only a part of a simulation. */
const spanMillis = computed(() => {
  if (isNarrow(width.value)) return narrowSpanMillis
  if (state.isSimulated.value) return simulationSpanMillis
  return Math.max(state.recording.value.endMillis, stepMillis)
})

// The viewport does not scroll smoothly. It stands still while the current time moves from 15% to 90% of its
// width, and then jumps ahead. Both constants are fractions of its length.
const leftMargin = 0.15
const jumpLength = 0.75

/** The start of the viewport. The jumps are counted from the start of the current section. */
const startMillis = computed(() => {
  const span = spanMillis.value
  const sectionStartMillis = state.sections.value[state.sectionIndex.value]?.fromMillis ?? 0
  const jumps = Math.floor((state.atMillis.value - sectionStartMillis) / (jumpLength * span))
  const wantedMillis = sectionStartMillis + (jumpLength * jumps - leftMargin) * span
  // The viewport stops when the end of a story reaches its right edge. A simulation keeps growing.
  const latestMillis = state.isSimulated.value ? Infinity : state.recording.value.endMillis - span
  return frozenStartMillis.value ?? Math.max(0, Math.min(latestMillis, wantedMillis))
})

const viewport = computed<Viewport>(() => ({
  width: width.value,
  fromMillis: startMillis.value,
  toMillis: startMillis.value + spanMillis.value
}))

// --- The buttons ---

/**
 * Pauses, and moves to the next or the previous multiple of `stepMillis`. A simulation has no steps, but its
 * messages take about as long as one.
 */
const step = (direction: 1 | -1): void => {
  state.pause()
  const currentStep = state.atMillis.value / stepMillis
  const targetStep = direction > 0 ? Math.floor(currentStep) + 1 : Math.ceil(currentStep) - 1
  state.go(stepMillis * targetStep)
}

/** The text that the button "Copy link" shows for a short time after a click. */
const copyFeedback = signal<"Copied" | "See address bar" | undefined>(undefined)
const copyFeedbackMillis = 3_000

const copyLink = async (): Promise<void> => {
  state.saveInUrl()
  try {
    await navigator.clipboard.writeText(location.href)
    copyFeedback.value = "Copied"
  } catch {
    // The browser may refuse, and on a page without HTTPS `navigator.clipboard` is undefined.
    copyFeedback.value = "See address bar"
  }
  setTimeout(() => {
    copyFeedback.value = undefined
  }, copyFeedbackMillis)
}

/** The class `wide` shows an element only on a wide screen, and the class `phone` only on a narrow one. */
const Controls = () => {
  const isPlaying = state.isPlaying.value
  const hasSections = state.sections.value.length > 1
  return (
    <div class="controls">
      {hasSections && (
        <span class="phone">
          <Back />
        </span>
      )}
      <button class="wide" aria-label="One step back" onClick={() => step(-1)}>
        ‹
      </button>
      <button class="play" onClick={() => (isPlaying ? state.pause() : state.playOrReplay())}>
        {isPlaying ? "Pause" : "Play"}
      </button>
      <button class="wide" aria-label="One step on" onClick={() => step(1)}>
        ›
      </button>
      {hasSections && (
        <span class="phone">
          <Next />
        </span>
      )}
      <span class="hint wide soft">Drag the line to any moment. Thick lanes lead, colours are terms.</span>
      {!state.isChanging.value && (
        <button
          class="more push"
          onClick={() => {
            state.pause()
            state.isChanging.value = true
          }}
        >
          Break it from here
        </button>
      )}
      <Rule class="more phone" />
      <button class={state.isChanging.value ? "more push" : "more"} onClick={() => void copyLink()}>
        {copyFeedback.value ?? "Copy link"}
      </button>
    </div>
  )
}

// --- The diagram and its slider ---

/** Preact binds this signal to the attribute, so the line moves without any component rendering again. */
const nowLineStyle = computed(() => `transform: translateX(${xOf(viewport.value, state.atMillis.value)}px)`)

// A running simulation has a new recording in every frame. These three signals change less often: the first
// two only when something happens in the cluster, and the third, which is rounded up, once in each step.
const recordedNodes = computed(() => state.recording.value.nodes)
const recordedFlights = computed(() => state.recording.value.flights)
const roundedEndMillis = computed(() => Math.ceil(state.recording.value.endMillis / stepMillis) * stepMillis)

const diagramData = state.staggered(
  computed(() => ({
    nodes: recordedNodes.value,
    flights: recordedFlights.value,
    inTransit: state.flights.value,
    endMillis: roundedEndMillis.value
  })),
  "timeline"
)

const Diagram = () => (
  <SpaceTime
    {...diagramData.value}
    sections={state.sections.value}
    sectionIndex={state.sectionIndex.value}
    viewport={viewport.value}
  />
)

/**
 * The slider's value: the current time, rounded down to a step. Moving the slider in every frame would take
 * longer than drawing everything else, and nobody would see it.
 */
const sliderMillis = computed(() => Math.floor(state.atMillis.value / stepMillis) * stepMillis)

/** The invisible range input over the diagram, which handles dragging and the left and right arrow keys. */
const Slider = () => {
  const { fromMillis, toMillis } = viewport.value
  return (
    <input
      type="range"
      aria-label="Moment"
      aria-valuetext={`${sliderMillis.value} milliseconds`}
      min={fromMillis}
      max={toMillis}
      step="any"
      value={`${sliderMillis.value}`}
      onPointerDown={() => {
        state.pause()
        frozenStartMillis.value = fromMillis
      }}
      onPointerUp={() => {
        frozenStartMillis.value = undefined
      }}
      // A link has whole milliseconds, so a moment between two of them could not be shared.
      onInput={({ currentTarget }) =>
        state.go(Math.min(Math.round(Number(currentTarget.value)), state.recording.value.endMillis))
      }
      onKeyDown={(event) => {
        if (event.key !== "ArrowRight" && event.key !== "ArrowLeft") return
        event.preventDefault()
        step(event.key === "ArrowRight" ? 1 : -1)
      }}
    />
  )
}

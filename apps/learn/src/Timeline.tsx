/** The buttons of the player, and the diagram of the run, on which any moment can be chosen. */
import { stepMillis } from "./recording/ScriptRecording.ts"
import { computed, signal } from "@preact/signals"
import { useEffect, useRef } from "preact/hooks"
import { SpaceTime, xOf } from "./picture/SpaceTime.tsx"
import * as state from "./state.ts"
import { Back, Next, Rule } from "./Turn.tsx"

const width = signal(0)
/** The visible part of a long run stays where it is while the reader drags. */
const heldFromMillis = signal<number | undefined>(undefined)
/** What became of the last click on the button that copies the link. */
const copied = signal<"Copied" | "See address bar" | undefined>(undefined)

/** A large screen shows a whole story. */
const spanMillis = computed(() => {
  const isNarrow = width.value < 700
  if (!isNarrow && !state.isSimulated.value) return Math.max(state.recording.value.endMillis, stepMillis)
  return isNarrow ? 1600 : 3000
})

/** The visible part stands still while the moment moves through it, and then the next part follows. */
const fromMillis = computed(() => {
  const { value: span } = spanMillis
  const startMillis = state.sections.value[state.section.value]?.fromMillis ?? 0
  const part = Math.floor((state.atMillis.value - startMillis) / (0.75 * span))
  // The end of a story is at the right edge.
  const lastMillis = state.isSimulated.value ? Infinity : state.recording.value.endMillis - span
  const wantedMillis = Math.min(lastMillis, startMillis + (0.75 * part - 0.15) * span)
  return heldFromMillis.value ?? Math.max(0, wantedMillis)
})

const frame = computed(() => ({
  width: width.value,
  fromMillis: fromMillis.value,
  toMillis: fromMillis.value + spanMillis.value
}))

/**
 * To the next or previous step of a script; a simulation has no steps, but its messages take about as long.
 */
const step = (direction: 1 | -1): void => {
  state.pause()
  const now = state.atMillis.value / stepMillis
  state.go(stepMillis * (direction > 0 ? Math.floor(now) + 1 : Math.ceil(now) - 1))
}

const copyLink = async (): Promise<void> => {
  state.remember()
  // The browser may refuse, and has no clipboard on a page without https.
  copied.value = await navigator.clipboard?.writeText(location.href).then(
    () => "Copied" as const,
    () => undefined
  )
  copied.value ??= "See address bar"
  setTimeout(() => {
    copied.value = undefined
  }, 3_000)
}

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
      <button class="play" onClick={() => (isPlaying ? state.pause() : state.play())}>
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
        {copied.value ?? "Copy link"}
      </button>
    </div>
  )
}

export const Timeline = () => {
  const box = useRef<HTMLDivElement>(null)
  useEffect(() => {
    const observer = new ResizeObserver(([entry]) => {
      if (entry !== undefined) width.value = entry.contentRect.width
    })
    if (box.current !== null) observer.observe(box.current)
    return () => observer.disconnect()
  }, [])
  return (
    <footer>
      <Controls />
      <div class="scrub" ref={box}>
        {isMeasured.value && (
          <>
            <Run />
            <div class="now-line" style={nowLine} />
          </>
        )}
        <Slider />
      </div>
    </footer>
  )
}

const isMeasured = computed(() => width.value > 0)
const nowLine = computed(() => `transform: translateX(${xOf(frame.value, state.atMillis.value)}px)`)

const recordedNodes = computed(() => state.recording.value.nodes)
const recordedFlights = computed(() => state.recording.value.flights)
/** The lanes of a cluster that runs grow in steps, and not in each frame. */
const endMillis = computed(() => Math.ceil(state.recording.value.endMillis / stepMillis) * stepMillis)

const run = state.inTurn(
  computed(() => ({
    nodes: recordedNodes.value,
    flights: recordedFlights.value,
    inTransit: state.flights.value,
    endMillis: endMillis.value
  })),
  4
)

const Run = () => (
  <SpaceTime
    {...run.value}
    sections={state.sections.value}
    section={state.section.value}
    frame={frame.value}
  />
)

/** The slider is not visible. Moving it in each frame would take longer than to draw the rest. */
const sliderMillis = computed(() => Math.floor(state.atMillis.value / stepMillis) * stepMillis)

const Slider = () => {
  const { fromMillis, toMillis } = frame.value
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
        heldFromMillis.value = fromMillis
      }}
      onPointerUp={() => {
        heldFromMillis.value = undefined
      }}
      onInput={({ currentTarget }) =>
        state.go(Math.min(Number(currentTarget.value), state.recording.value.endMillis))
      }
      onKeyDown={(event) => {
        const direction = { ArrowRight: 1, ArrowLeft: -1 }[event.key]
        if (direction === undefined) return
        event.preventDefault()
        step(direction > 0 ? 1 : -1)
      }}
    />
  )
}

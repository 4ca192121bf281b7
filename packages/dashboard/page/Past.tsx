/**
 * The dashboard's charts of the last two minutes. They share one time axis, with the present at the right
 * edge:
 *
 * - a ribbon that shows which node led when;
 * - a plot of the writes per second, and one of the commit latency;
 * - marks across the plots, at events that may explain a change in them.
 *
 * The plots are computed from _frames_, the states of the cluster that the server has sent (see `frames.ts`).
 * The ribbon and the marks use _notes_, the server's records of events such as an election. A _fault_ is
 * something that a user has done to a local cluster with a button, such as killing a node.
 */
import type { Frame, Note } from "@effect-raft/dashboard/internal/Contract"
import { signal } from "@preact/signals"
import { ActionButton } from "./ActionButton.tsx"
import * as Actions from "./actions.ts"
import { latencyQuantileMillis, reignsOf, windowMillis, writesPerSecond } from "./frames.ts"
import { colourOf } from "./picture/shapes.tsx"
import { Plot } from "./Plot.tsx"
import { formatCount, inMillis, inTime } from "./format.ts"
import { describeNote } from "./noteTexts.ts"
import * as state from "./state.ts"

/** The index of the data point under the mouse; `undefined` while the mouse is outside the plots. */
const hoveredIndex = signal<number | undefined>(undefined)

const setHoveredIndex = (index: number | undefined): void => {
  hoveredIndex.value = index
}

export const Past = ({ frame }: { readonly frame: Frame }) => {
  const { value: frames } = state.frames
  const bounds = state.hello.value?.writeBoundsMillis ?? []
  // Each data point describes the interval between two consecutive frames, and is plotted at its end.
  const intervals = frames.slice(1).map((to, index) => ({ from: frames[index]!, to }))
  // The times are relative to the newest frame, so they are negative or 0.
  const seconds = intervals.map(({ to }) => (to.atMillis - frame.atMillis) / 1000)
  const writes = intervals.map(({ from, to }) => writesPerSecond(from, to))
  const p99 = intervals.map(({ from, to }) => latencyQuantileMillis(from, to, bounds, 0.99))
  const p50 = intervals.map(({ from, to }) => latencyQuantileMillis(from, to, bounds, 0.5))
  const hovered = hoveredIndex.value
  const hoveredSeconds = hovered === undefined ? undefined : seconds[hovered]
  return (
    <section class="past">
      <div class="heading">
        <h2>
          The last two minutes
          {hoveredSeconds !== undefined && (
            <span class="soft">{` ${inTime(-1000 * hoveredSeconds)} ago`}</span>
          )}
        </h2>
        {frame.isSampleLoadOn !== undefined && <SampleLoad isOn={frame.isSampleLoadOn} />}
      </div>
      <div class="chart">
        <Ribbon frame={frame} frames={frames} />
        <h3>
          Writes per second{" "}
          {hovered !== undefined && <span class="soft">{formatCount(writes[hovered] ?? 0)}</span>}
        </h3>
        <Plot
          data={[seconds, writes]}
          name="Writes per second"
          format={formatCount}
          onHover={setHoveredIndex}
        />
        <h3>
          Commit latency <LegendEntry name="p99" millis={hovered === undefined ? null : p99[hovered]} />
          <LegendEntry name="p50" millis={hovered === undefined ? null : p50[hovered]} />
        </h3>
        <Plot
          data={[seconds, p99, p50]}
          name="Commit latency"
          format={inMillis}
          isLog
          onHover={setHoveredIndex}
        />
        <Marks notes={state.notes.value} nowMillis={frame.atMillis} />
      </div>
    </section>
  )
}

/**
 * The switch for the writes that the server of a local cluster can generate, so that there is something to
 * see.
 */
const SampleLoad = ({ isOn }: { readonly isOn: boolean }) => (
  <ActionButton
    class="switch"
    role="switch"
    aria-checked={isOn}
    title="Writes about 50 times per second to the keys below sample/"
    action={() => Actions.cause({ _tag: "SampleLoad", isOn: !isOn })}
  >
    Sample load
  </ActionButton>
)

/** Names one line of the latency plot, and shows its value under the mouse if there is one. */
const LegendEntry = (props: { readonly name: "p99" | "p50"; readonly millis: number | null | undefined }) => (
  <span class={`key soft ${props.name}`}>
    {props.name}
    {props.millis != null && ` ${inMillis(props.millis)}`}
  </span>
)

/**
 * The horizontal position of a time, from 0 at the left edge to 1 at the right. It is clamped to that range.
 */
const positionOf = (atMillis: number, nowMillis: number): number =>
  Math.min(1, Math.max(0, 1 - (nowMillis - atMillis) / windowMillis))

const inPercent = (fraction: number): string => `${(100 * fraction).toFixed(2)}%`

/**
 * A bar for each leader, in the colour of its term. `frame` is added to `frames` because the page does not
 * keep every frame, and the last bar should reach the present.
 */
const Ribbon = ({ frame, frames }: { readonly frame: Frame; readonly frames: ReadonlyArray<Frame> }) => (
  <ol class="ribbon" aria-label="Leaders">
    {reignsOf(state.notes.value, [...frames, frame]).map(({ fromMillis, node, term, toMillis }) => {
      const left = positionOf(fromMillis, frame.atMillis)
      const width = positionOf(toMillis, frame.atMillis) - left
      return (
        <li
          key={term}
          class={colourOf(term)}
          style={{ left: inPercent(left), width: inPercent(width) }}
          title={`${node} led term ${term}`}
        >
          <b>{node}</b>
          <span>{` leads term ${term}`}</span>
        </li>
      )
    })}
  </ol>
)

/** If a node goes down within this time of a fault that names it, the fault is taken to be the cause. */
const faultEffectMillis = 10_000

/**
 * Whether a note gets a mark. Every fault does. So does a node that went down, unless a fault was the cause,
 * because the same event would then have two marks.
 */
const deservesMark = (note: Note, notes: ReadonlyArray<Note>): boolean => {
  if (note._tag === "Fault") return true
  if (note._tag !== "Down") return false
  const isCausedByFault = notes.some(
    (other) =>
      other._tag === "Fault" &&
      "node" in other.fault &&
      other.fault.node === note.node &&
      Math.abs(other.atMillis - note.atMillis) < faultEffectMillis
  )
  return !isCausedByFault
}

const Marks = ({ notes, nowMillis }: { readonly notes: ReadonlyArray<Note>; readonly nowMillis: number }) => (
  <ol class="marks">
    {notes
      .filter((note) => note.atMillis > nowMillis - windowMillis && deservesMark(note, notes))
      .map((note) => {
        const position = positionOf(note.atMillis, nowMillis)
        // In the right half, the class `late` puts the label to the left of its mark, where there is space.
        return (
          <li key={note.atMillis} class={position > 0.5 ? "late" : ""} style={{ left: inPercent(position) }}>
            <span>{describeNote(note)}</span>
          </li>
        )
      })}
  </ol>
)

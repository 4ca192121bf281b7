/**
 * The last two minutes: the leaders as a ribbon, and under it writes and durations on the same axis of time.
 */
import type { Frame, Note } from "@effect-raft/dashboard/internal/Contract"
import { signal } from "@preact/signals"
import * as Actions from "./actions.ts"
import { durationMillis, reignsOf, windowMillis, writesPerSecond } from "./frames.ts"
import { colourOf } from "./picture/shapes.tsx"
import { Plot } from "./Plot.tsx"
import { formatCount, inMillis, inTime, ofNote } from "./sentences.ts"
import * as state from "./state.ts"

/** The frame under the mouse. */
const chosen = signal<number | undefined>(undefined)

export const Past = ({ frame }: { readonly frame: Frame }) => {
  const { value: frames } = state.frames
  const bounds = state.hello.value?.writeBoundsMillis ?? []
  const later = frames.slice(1)
  const secondsAgo = later.map(({ atMillis }) => (atMillis - frame.atMillis) / 1000)
  const writes = later.map((to, at) => writesPerSecond(frames[at]!, to))
  const durations = (part: number) => later.map((to, at) => durationMillis(frames[at]!, to, bounds, part))
  const [p99, p50] = [durations(0.99), durations(0.5)]
  const at = chosen.value
  const when = at === undefined ? undefined : secondsAgo[at]
  const choose = (index: number | undefined) => {
    chosen.value = index
  }
  return (
    <section class="past">
      <div class="heading">
        <h2>
          The last two minutes
          {when !== undefined && <span class="soft">{` ${inTime(-1000 * when)} ago`}</span>}
        </h2>
        {frame.isSampleLoadOn !== undefined && <SampleLoad isOn={frame.isSampleLoadOn} />}
      </div>
      <div class="chart">
        <Ribbon frame={frame} frames={frames} />
        <h3>
          Writes per second {at !== undefined && <span class="soft">{formatCount(writes[at] ?? 0)}</span>}
        </h3>
        <Plot data={[secondsAgo, writes]} name="Writes per second" format={formatCount} onChoose={choose} />
        <h3>
          Commit latency <Key name="p99" millis={at === undefined ? null : p99[at]} />
          <Key name="p50" millis={at === undefined ? null : p50[at]} />
        </h3>
        <Plot data={[secondsAgo, p99, p50]} name="Commit latency" format={inMillis} isLog onChoose={choose} />
        <Marks notes={state.notes.value} nowMillis={frame.atMillis} />
      </div>
    </section>
  )
}

const SampleLoad = ({ isOn }: { readonly isOn: boolean }) => (
  <button
    class="switch"
    role="switch"
    aria-checked={isOn}
    title="Writes about 50 times per second to the keys below sample/"
    onClick={() => void Actions.cause({ _tag: "SampleLoad", isOn: !isOn })}
  >
    Sample load
  </button>
)

const Key = (props: { readonly name: "p99" | "p50"; readonly millis: number | null | undefined }) => (
  <span class={`key soft ${props.name}`}>
    {props.name}
    {props.millis != null && ` ${inMillis(props.millis)}`}
  </span>
)

/** Where a time is, as a part of the width. */
const placeOf = (atMillis: number, nowMillis: number): number =>
  Math.min(1, Math.max(0, 1 - (nowMillis - atMillis) / windowMillis))

const inPercent = (part: number): string => `${(100 * part).toFixed(2)}%`

const Ribbon = ({ frame, frames }: { readonly frame: Frame; readonly frames: ReadonlyArray<Frame> }) => (
  <ol class="ribbon" aria-label="Leaders">
    {reignsOf(state.notes.value, [...frames, frame]).map(({ fromMillis, node, term, toMillis }) => {
      const left = placeOf(fromMillis, frame.atMillis)
      const width = placeOf(toMillis, frame.atMillis) - left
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

/** After a fault, a node goes down within this time. */
const faultMillis = 10_000

/** What explains a change in the plots: faults, and nodes that went down without one. */
const explains = (note: Note, notes: ReadonlyArray<Note>): boolean =>
  note._tag === "Fault" ||
  (note._tag === "Down" &&
    !notes.some(
      (other) =>
        other._tag === "Fault" &&
        "node" in other.fault &&
        other.fault.node === note.node &&
        Math.abs(other.atMillis - note.atMillis) < faultMillis
    ))

const Marks = ({ notes, nowMillis }: { readonly notes: ReadonlyArray<Note>; readonly nowMillis: number }) => (
  <ol class="marks">
    {notes
      .filter((note) => note.atMillis > nowMillis - windowMillis && explains(note, notes))
      .map((note) => {
        const part = placeOf(note.atMillis, nowMillis)
        return (
          <li key={note.atMillis} class={part > 0.5 ? "late" : ""} style={{ left: inPercent(part) }}>
            <span>{ofNote(note)}</span>
          </li>
        )
      })}
  </ol>
)

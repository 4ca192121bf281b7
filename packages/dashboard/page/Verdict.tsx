/** The first thing on the page: which node leads, how many may still fail, and what has happened last. */
import { before } from "./frames.ts"
import * as state from "./state.ts"
import { detail, headline, formatCount, inMillis } from "./sentences.ts"

export const Verdict = () => {
  const { value: hello } = state.hello
  const { value: frame } = state.frame
  if (hello === undefined || frame === undefined)
    return (
      <div class="verdict">
        <h1 aria-live="polite">{state.isLost.value ? "The server is not responding." : "Connecting"}</h1>
      </div>
    )
  const { p50Millis, p99Millis, writesPerSecond } = state.figures.value
  const latency = (millis: number | null) =>
    millis === null ? "none" : inBounds(millis, hello.writeBoundsMillis.at(-1) ?? Infinity)
  return (
    <div class="verdict">
      <div>
        <h1 aria-live="polite">{headline(hello, frame, before(state.frames.value, frame, 1_000))}</h1>
        <p class="soft">{detail(state.notes.value, frame)}</p>
      </div>
      <dl>
        <Figure name="writes per second" value={formatCount(writesPerSecond)} />
        <Figure name="p50 latency" value={latency(p50Millis)} />
        <Figure name="p99 latency" value={latency(p99Millis)} />
        {frame.keys !== null && (
          <Figure name={frame.keys === 1 ? "key" : "keys"} value={formatCount(frame.keys)} />
        )}
      </dl>
    </div>
  )
}

const Figure = ({ name, value }: { readonly name: string; readonly value: string }) => (
  <div>
    <dt class="soft">{name}</dt>
    <dd>{value}</dd>
  </div>
)

/** The server counts all longer durations together. */
const inBounds = (millis: number, lastMillis: number): string =>
  millis < lastMillis ? inMillis(millis) : `> ${lastMillis / 1_000} s`

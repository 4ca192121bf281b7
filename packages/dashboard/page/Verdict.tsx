/**
 * The summary at the top of the dashboard's cluster view. Its headline says which node leads and how many
 * nodes may still fail, and the line below says what has happened last (see `sentences.ts` and
 * `noteTexts.ts`). Next to them are the rate and latency of the writes of the last few seconds, and the
 * number of keys.
 *
 * Until the server has sent its first _frame_, a state of the cluster, the headline shows the state of the
 * connection instead.
 */
import { frameBefore } from "./frames.ts"
import * as state from "./state.ts"
import { formatCount, inMillis } from "./format.ts"
import { describeLatest } from "./noteTexts.ts"
import { headline } from "./sentences.ts"

/**
 * The summary has a fixed height, so that it never moves the buttons below it. A longer headline is smaller.
 */
const maxLargeLength = 66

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
  const highestBoundMillis = hello.writeBoundsMillis.at(-1) ?? Infinity
  // The headline reports some problems only if they existed a second ago too, because nodes need a moment to
  // connect, or to follow a new leader.
  const earlier = frameBefore(state.frames.value, frame, 1_000)
  const text = headline(hello, frame, earlier)
  const sentences = text.split(/(?<=\.) /)
  return (
    <div class="verdict steady">
      <div>
        <h1 class={text.length > maxLargeLength ? "long" : ""} aria-live="polite">
          {sentences.flatMap((sentence) => [
            <span key={sentence} class="sentence">
              {sentence}
            </span>,
            " "
          ])}
        </h1>
        <p class="soft">{describeLatest(state.notes.value, frame)}</p>
      </div>
      <dl>
        <Figure name="writes per second" value={formatCount(writesPerSecond)} />
        <Figure name="p50 latency" value={formatLatency(p50Millis, highestBoundMillis)} />
        <Figure name="p99 latency" value={formatLatency(p99Millis, highestBoundMillis)} />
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

/**
 * Formats a percentile of the latency, which is `null` if there were no writes. The server's histogram counts
 * everything above its highest bound in one bucket, so such a latency can only be shown as "more than".
 */
const formatLatency = (millis: number | null, highestBoundMillis: number): string => {
  if (millis === null) return "none"
  return millis < highestBoundMillis ? inMillis(millis) : `> ${highestBoundMillis / 1_000} s`
}

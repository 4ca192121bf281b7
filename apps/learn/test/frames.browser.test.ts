/**
 * Measures in a real Chromium how much work the learn page does for each frame.
 *
 * The first test prints the frame rate and the time per frame, for a person to read. It asserts only that the
 * cluster was at work, and sets no limit for those numbers. The second checks what lets the page skip most of
 * its drawing between two events.
 */
import { it } from "../../../tests/support/Browser.ts"
import { assert, describe } from "vitest"
import { stateOf } from "./browser/stateOf.ts"

/** Three seconds, at 60 frames a second. */
const frameCount = 180

/** An event in Chromium's Trace Event Format. Its times are in microseconds. */
interface TraceEvent {
  readonly name: string
  /** The kind of event: "b" is the beginning of something, and "X" is a whole call with its duration. */
  readonly ph: string
  /** The process and the thread. */
  readonly pid: number
  readonly tid: number
  /** When the event began. */
  readonly ts: number
  /** How long it took by the wall clock. */
  readonly dur: number
  /** How much CPU time the thread spent on it. */
  readonly tdur: number
}

/** The events that cover all work of a thread, including style, layout and painting. */
const taskEventNames = ["ThreadControllerImpl::RunTask"]
/** The events that cover only the page's own code and its garbage collection. */
const scriptEventNames = ["FunctionCall", "RunMicrotasks", "MinorGC", "MajorGC"]

/**
 * Returns for each frame the CPU time, in milliseconds, that the page's thread has spent on events with these
 * names. The result is sorted in ascending order.
 */
const sortedMillisPerFrame = (traceEvents: ReadonlyArray<TraceEvent>, names: ReadonlyArray<string>) => {
  const frameStarts = traceEvents.filter(({ name, ph }) => name === "AnimationFrame" && ph === "b")
  const isOnPageThread = ({ pid, tid }: TraceEvent) =>
    pid === frameStarts[0]?.pid && tid === frameStarts[0].tid
  // Of two calls that begin together, the longer contains the other, and must come first.
  const calls = traceEvents
    .filter((event) => names.includes(event.name) && event.ph === "X" && isOnPageThread(event))
    .toSorted((one, other) => one.ts - other.ts || other.dur - one.dur)

  const millisPerFrame = frameStarts.map(() => 0)
  let lastEndMicros = 0
  for (const { dur, tdur, ts } of calls) {
    // The time of a nested call has been counted with the call around it.
    const isNested = ts + dur <= lastEndMicros
    if (isNested) continue
    lastEndMicros = ts + dur
    // A call counts for the frame in which it ends.
    const frame = frameStarts.findLastIndex((start) => start.ts <= lastEndMicros)
    if (frame >= 0) millisPerFrame[frame]! += tdur / 1000
  }
  return millisPerFrame.toSorted((one, other) => one - other)
}

/** Describes the median and the 95th percentile of the time per frame that these events take. */
const describeWork = (traceEvents: ReadonlyArray<TraceEvent>, names: ReadonlyArray<string>): string => {
  const sorted = sortedMillisPerFrame(traceEvents, names)
  const quantile = (fraction: number) => (sorted[Math.floor(fraction * sorted.length)] ?? 0).toFixed(1)
  return `p50 ${quantile(0.5)} ms, p95 ${quantile(0.95)} ms`
}

describe("five simulated nodes, with a command every half second", () => {
  it("commit commands while the page draws, and the frame rate is printed", async ({ browser, open }) => {
    const page = await open("")
    await page.getByRole("button", { name: "Try it yourself" }).click()
    const state = await stateOf(page)
    /**
     * Lets the page draw frames, and proposes a command in every 30th. Returns the seconds that this took.
     */
    const draw = (count: number) =>
      state.evaluate(async ({ act, picture }, count) => {
        const startedAt = performance.now()
        for (let frame = 0; frame < count; frame++) {
          await new Promise(requestAnimationFrame)
          const leader = picture.value.nodes.find(({ role }) => role === "Leader")
          if (frame % 30 === 0 && leader !== undefined)
            act({ _tag: "Propose", node: leader.nodeId, command: `${frame}` })
        }
        return (performance.now() - startedAt) / 1000
      }, count)

    // Wait for a leader, which alone has this button. Then warm up, so that the browser has compiled the
    // code.
    await page.getByRole("button", { name: "Write" }).waitFor()
    await draw(frameCount)

    // Measure.
    await browser.startTracing(page, { categories: ["toplevel", "devtools.timeline"] })
    const seconds = await draw(frameCount)
    const { traceEvents } = JSON.parse((await browser.stopTracing()).toString()) as {
      readonly traceEvents: ReadonlyArray<TraceEvent>
    }
    const rate = (frameCount / seconds).toFixed(1)
    const scriptWork = describeWork(traceEvents, scriptEventNames)
    const allWork = describeWork(traceEvents, taskEventNames)
    process.stdout.write(
      `${rate} frames a second. Work of the page: ${scriptWork}; with that of the browser: ${allWork}\n`
    )

    // Each call of `draw` has proposed up to six commands. The last ones may not be committed yet.
    assert.isAbove(await state.evaluate(({ picture }) => picture.value.nodes[0]!.commitIndex), 5)
  })
})

it("the picture of the cluster stays the same object while time passes, until something happens", async ({
  open
}) => {
  // In a story, things happen only at multiples of 100 ms: here at 2900, and next at 3000.
  const state = await stateOf(await open("#two-leaders?at=2910"))
  const isSamePicture = await state.evaluate(({ go, picture }) => {
    const first = picture.value
    go(2990)
    const beforeNextEvent = picture.value === first
    go(3010)
    const afterNextEvent = picture.value === first
    return { beforeNextEvent, afterNextEvent }
  })
  assert.deepStrictEqual(isSamePicture, { beforeNextEvent: true, afterNextEvent: false })
})

/**
 * How much the page does for a frame: prints how many it draws in a second, and how long the browser works
 * for them.
 */
import { it } from "../../../tests/support/Browser.ts"
import { assert, describe } from "vitest"
import { stateOf } from "./browser/stateOf.ts"

const frames = 180

interface TraceEvent {
  readonly name: string
  readonly ph: string
  readonly pid: number
  readonly tid: number
  /** In microseconds; `tdur` is the time for which the thread has worked. */
  readonly ts: number
  readonly dur: number
  readonly tdur: number
}

const tasks = ["ThreadControllerImpl::RunTask"]
/** What the page's own code does, without the style, layout and painting that follow from it. */
const scripts = ["FunctionCall", "RunMicrotasks", "MinorGC", "MajorGC"]

/**
 * For how many milliseconds the thread of the page was busy with these events for each frame, in ascending
 * order.
 */
const workOf = (traceEvents: ReadonlyArray<TraceEvent>, names: ReadonlyArray<string>) => {
  const begins = traceEvents.filter(({ name, ph }) => name === "AnimationFrame" && ph === "b")
  const work = begins.map(() => 0)
  const found = traceEvents.filter(
    ({ name, ph, pid, tid }) =>
      names.includes(name) && ph === "X" && pid === begins[0]?.pid && tid === begins[0].tid
  )
  let endedAt = 0
  for (const { dur, tdur, ts } of found.toSorted((one, other) => one.ts - other.ts || other.dur - one.dur)) {
    // A call within another one.
    if (ts + dur <= endedAt) continue
    endedAt = ts + dur
    const frame = begins.findLastIndex((begin) => begin.ts <= endedAt)
    if (frame >= 0) work[frame]! += tdur / 1000
  }
  return work.toSorted((one, other) => one - other)
}

describe("five simulated nodes, with a command every half second", () => {
  it("run while the page draws", async ({ browser, open }) => {
    const page = await open("")
    await page.getByRole("button", { name: "Try it yourself" }).click()
    const state = await stateOf(page)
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

    await page.getByRole("button", { name: "Write" }).waitFor()
    // Until the browser has compiled the page.
    await draw(frames)
    await browser.startTracing(page, { categories: ["toplevel", "devtools.timeline"] })
    const seconds = await draw(frames)
    const { traceEvents } = JSON.parse((await browser.stopTracing()).toString()) as {
      readonly traceEvents: ReadonlyArray<TraceEvent>
    }
    const show = (names: ReadonlyArray<string>) => {
      const work = workOf(traceEvents, names)
      const millis = (part: number) => (work[Math.floor(part * work.length)] ?? 0).toFixed(1)
      return `p50 ${millis(0.5)} ms, p95 ${millis(0.95)} ms`
    }
    process.stdout.write(
      `${(frames / seconds).toFixed(1)} frames a second. Work of the page: ${show(scripts)}; with that of the browser: ${show(tasks)}\n`
    )
    assert.isAbove(await state.evaluate(({ picture }) => picture.value.nodes[0]!.commitIndex), 5)
  })
})

it("the picture is the same object until something happens", async ({ open }) => {
  const state = await stateOf(await open("#two-leaders?at=2910"))
  const areSame = await state.evaluate(({ go, picture }) => {
    const { value: first } = picture
    return [2990, 3010].map((atMillis) => {
      go(atMillis)
      return picture.value === first
    })
  })
  assert.deepStrictEqual(areSame, [true, false])
})

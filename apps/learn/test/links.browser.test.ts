/**
 * Tests the links and the back button of the learn page, in a real Chromium.
 *
 * The fragment of a link names a moment of a story, or of a _run_ of the simulated cluster. For a run it
 * carries only the seed, the settings and the reader's _acts_, such as crashes and proposals. Whoever opens
 * the link simulates the run again, and must get the same recording, in a browser as in Node.
 */
import { createHash } from "node:crypto"
import { NodeId } from "@effect-raft/core/internal/raft/model/NodeId"
import * as SimulatedRun from "../src/recording/SimulatedRun.ts"
import { it } from "../../../tests/support/Browser.ts"
import type { Page } from "playwright-core"
import { assert, describe, expect } from "vitest"
import { timeoutMillis } from "../../../tools/vitest/Chromium.ts"
import { scaled } from "../../../tools/vitest/Scale.ts"
import * as Address from "../src/Address.ts"
import { stateOf } from "./browser/stateOf.ts"

/** Recordings are compared by their digests, because they are too long for the message of a failure. */
const digestOf = (text: string): string => createHash("sha256").update(text).digest("hex")

/** The digest of the whole recording that a page has of its run. */
const digestInBrowser = async (page: Page): Promise<string> => {
  const state = await stateOf(page)
  return digestOf(await state.evaluate(({ recording }) => JSON.stringify(recording.value)))
}

/**
 * Simulates the run of a link in Node, up to the time in the link, and returns the digest of its recording.
 */
const digestInNode = (link: string): string => {
  const address = Address.parse(new URL(link).hash)
  if (address?._tag !== "Run") return assert.fail(`${link} has no run`)
  const run = SimulatedRun.start(address.run)
  run.runUntil(address.atMillis)
  return digestOf(JSON.stringify(run.recording))
}

/**
 * Calls `go`, which changes the fragment of the address, and waits until the page has reacted. Awaiting `go`
 * is not enough, because the browser sends the `hashchange` event in a later task.
 */
const navigate = async (page: Page, go: () => Promise<unknown>): Promise<void> => {
  // The promise is inside an object, because Playwright would otherwise wait for it here.
  const change = await page.evaluateHandle(() => ({
    seen: new Promise<void>((resolve) => addEventListener("hashchange", () => resolve(), { once: true }))
  }))
  await go()
  await change.evaluate(({ seen }) => seen)
}

/** The nodes of a run with the default settings. */
const nodes = Array.from({ length: 5 }, (_, index) => NodeId.make(`n${index + 1}`))

/**
 * A run with every kind of act. It has five rounds of six acts, and in each round the nodes swap roles, so
 * that each is written to, cut off, crashed and restarted. The seed also decides which node begins.
 */
const eventfulRun = (seed: number): SimulatedRun.Run => {
  const acts: Array<SimulatedRun.Act> = []
  for (let round = 0; round < nodes.length; round++) {
    const node = (offset: number) => nodes[(seed + round + offset) % nodes.length]!
    // The text of a command is the index of its act.
    const firstIndex = acts.length
    acts.push(
      { _tag: "Propose", node: node(0), command: `${firstIndex}` },
      { _tag: "CutOff", nodes: [node(0), node(1)] },
      { _tag: "Crash", node: node(2) },
      { _tag: "Propose", node: node(4), command: `${firstIndex + 3}` },
      { _tag: "Restart", node: node(2) },
      { _tag: "Heal" }
    )
  }
  return {
    seed: `${seed}`,
    settings: SimulatedRun.defaultSettings,
    acts: acts.map((act, index) => ({ atMillis: 900 + index * 170, act }))
  }
}

/** A time after the last act of an `eventfulRun`, which is at 5,830 ms. */
const afterActsMillis = 7_000

const seedCount = scaled(nodes.length)

describe("a link", () => {
  it("that is copied after a write and a crash gives the same run in another page and in Node", async ({
    open
  }) => {
    const permissions = ["clipboard-read", "clipboard-write"]
    const page = await open("", { permissions })
    await page.clock.install()
    const press = (name: string | RegExp) => page.getByRole("button", { name }).first().click()

    // Play with the cluster. The page shows it five times slower than the clock, so the election takes a
    // while.
    await press("Try it yourself")
    await page.clock.runFor(6_000)
    await press(/^Write a command/)
    await page.clock.runFor(1_000)
    await press("Crash n1")
    await page.clock.runFor(5_000)
    await press("Pause")

    // Copy the link. Its time is rounded to a millisecond, so first step on to a time that needs no rounding.
    await press("One step on")
    await press("Copy link")
    const isCopied = () => page.evaluate(async () => (await navigator.clipboard.readText()) === location.href)
    await expect.poll(isCopied, { timeout: timeoutMillis }).toBe(true)
    const link = await page.evaluate(() => navigator.clipboard.readText())

    // Open the link elsewhere.
    const other = await open(new URL(link).hash)
    assert.strictEqual(await digestInBrowser(other), await digestInBrowser(page))
    assert.strictEqual(await digestInBrowser(other), digestInNode(link))
  })

  it(`gives the same run in Node and in the browser, for ${seedCount} seeds`, async ({ open }) => {
    const page = await open("")
    const digests = new Set<string>()
    for (let seed = 1; seed <= seedCount; seed++) {
      const fragment = Address.format({ _tag: "Run", run: eventfulRun(seed), atMillis: afterActsMillis })
      const link = new URL(fragment, page.url())
      await navigate(page, () => page.goto(link.href))
      const digest = await digestInBrowser(page)
      assert.strictEqual(digest, digestInNode(link.href), `seed ${seed}`)
      digests.add(digest)
    }
    // Each seed has given a different run, so the comparisons were not trivial.
    assert.strictEqual(digests.size, seedCount)
  })
})

it("the page warns if a link's run went differently where it was copied, and only then", async ({ open }) => {
  // A link's `check` is a fingerprint of the messages sent until the link's time. Another version of the
  // library may make a different run of the same data, and then the fingerprints differ.
  const linkWith = (check: string) =>
    Address.format({ _tag: "Run", run: eventfulRun(1), atMillis: afterActsMillis, check })

  // The right fingerprint. It must not matter that this run has gone on beyond the link's time.
  const run = SimulatedRun.start(eventfulRun(1))
  run.runUntil(afterActsMillis + 2_000)
  const same = await open(linkWith(Address.checksumOf(run.recording, afterActsMillis)))
  await same.getByRole("heading", { name: "Try it yourself" }).waitFor()
  assert.strictEqual(await same.getByRole("alert").count(), 0)

  // A wrong fingerprint.
  const other = await open(linkWith("1.1"))
  await other.getByText("This link comes from another version of effect-raft").waitFor()
})

it("a damaged link opens the first story, with a warning", async ({ open }) => {
  // An unknown story, an unknown command, and a run that is not valid JSON.
  for (const fragment of ["#no-story", "#two-leaders?do=nonsense", "#try?run=%7B"]) {
    const page = await open(fragment)
    await page.getByRole("alert").waitFor()
    await page.getByRole("heading", { name: "Why a majority" }).waitFor()
  }
})

it("the address follows the step buttons, the arrow keys and a drag", async ({ open }) => {
  // All these times are in the story's first section, because a new section changes the address anyway.
  const page = await open("#two-leaders?at=500")
  const state = await stateOf(page)
  const expectAddressAt = (atMillis: number) =>
    expect
      .poll(() => Address.parse(new URL(page.url()).hash)?.atMillis, { timeout: timeoutMillis })
      .toBe(atMillis)

  await page.getByRole("button", { name: "One step on" }).click()
  await expectAddressAt(600)

  const slider = page.getByRole("slider", { name: "Moment" })
  await slider.press("ArrowLeft")
  await expectAddressAt(500)

  const { height, x, y } = (await slider.boundingBox())!
  await page.mouse.move(x + 120, y + height / 2)
  await page.mouse.down()
  await page.mouse.move(x + 80, y + height / 2, { steps: 8 })
  await page.mouse.up()
  const draggedMillis = await state.evaluate(({ atMillis }) => atMillis.value)
  assert.isBelow(draggedMillis, 500)
  await expectAddressAt(draggedMillis)
})

it("the back button returns to the moment at which the reader left or changed a story", async ({ open }) => {
  const page = await open("#two-leaders?at=1500")
  const state = await stateOf(page)
  const shownTitleAndTime = () => state.evaluate(({ atMillis, title }) => [title.value, atMillis.value])

  // Leave the story for the simulated cluster, and go back.
  await page.getByRole("button", { name: "Try it yourself" }).click()
  await navigate(page, () => page.goBack())
  assert.deepStrictEqual(await shownTitleAndTime(), ["Two leaders at once", 1_500])

  // Change the story twice. Going back once undoes both changes, and restores the story's own text.
  await page.getByRole("button", { name: "Break it from here" }).click()
  await page.getByRole("button", { name: "Crash n1" }).click()
  await page.getByRole("button", { name: "Crash n2" }).click()
  await navigate(page, () => page.goBack())
  assert.deepStrictEqual(await shownTitleAndTime(), ["Two leaders at once", 1_500])
  await page.getByText("Two of five is not a majority").waitFor()
})

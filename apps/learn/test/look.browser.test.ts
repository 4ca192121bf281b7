/**
 * Tests how the learn page looks in a real Chromium. On a desktop and on a phone, in both themes, it must be
 * accessible and fit the screen. The tests also write screenshots to `apps/learn/screenshots`, which are for
 * a person to look at, and are compared with nothing.
 */
import * as path from "node:path"
import { checkAccessibility, it, looks, phone } from "../../../tests/support/Browser.ts"
import type { Page } from "playwright-core"
import { assert, describe, expect, inject } from "vitest"
import { stateOf } from "./browser/stateOf.ts"
import { stories } from "./browser/stories.ts"

const screenshots = path.resolve(import.meta.dirname, "../screenshots")

/** What is checked and photographed. `name` begins the file name of the screenshot. */
const views = [
  // The network has just healed: there are two leaders, and messages are in transit.
  { name: "story", address: "#two-leaders?at=3350" },
  // A story that the reader has changed, with the buttons for that. Each `do` is a command.
  { name: "changed", address: "#two-leaders?at=1500&do=cluster+of+5&do=n1+is+elected&do=n1+crashes" },
  // Logs that differ, with entries of several terms.
  { name: "figure-8", address: "#figure-8?at=900" },
  // The middle of a membership change.
  { name: "members", address: "#other-members?at=1350" },
  // The text pages "From Go to Effect" and "More".
  { name: "go", address: "go.html" },
  { name: "more", address: "more.html" }
]

describe.for(looks)("at $width pixels, $colorScheme", ({ width, ...look }) => {
  it.for(views)("the view $name fits the screen and is accessible", async ({ address, name }, { open }) => {
    const page = await open(address, look)
    await page.evaluate(() => document.fonts.ready)
    await page.screenshot({ path: path.join(screenshots, `${name}-${width}-${look.colorScheme}.png`) })

    // A story must fit without scrolling. A text page may be as long as it likes.
    const isStory = address.startsWith("#")
    const height = await page.evaluate(() => document.documentElement.scrollHeight)
    if (isStory) assert.strictEqual(height, look.viewport.height, "the page scrolls")

    // Keep only three code listings. They all have the same colours, and checking the contrast of thousands
    // of coloured tokens takes seconds.
    await page.evaluate(() => {
      for (const listing of Array.from(document.querySelectorAll("pre")).slice(3)) listing.remove()
    })
    // Fails if the page scrolls sideways, or if axe-core finds a violation.
    await checkAccessibility(page)
  })
})

it("every section of every story fits the screen of a phone", async ({ open }) => {
  const page = await open("", { viewport: phone })
  const state = await stateOf(page)
  // This function runs in the page. Its `open` is that of `src/state.ts`, and `go` shows another time.
  const tooHigh = await state.evaluate(async ({ go, open, sections, stories }) => {
    const found: Array<string> = []
    for (const { name } of stories) {
      open({ _tag: "Story", name, commands: [], atMillis: 0 })
      for (const [index, { fromMillis }] of sections.value.entries()) {
        go(fromMillis)
        await new Promise(requestAnimationFrame)
        const { clientHeight, scrollHeight } = document.documentElement
        if (scrollHeight > clientHeight) found.push(`${name}, part ${index + 1}: ${scrollHeight} pixels`)
      }
    }
    return found
  })
  // Compared as one text, so that a failure names all sections that are too high.
  assert.strictEqual(tooHigh.join("\n"), "")
})

/**
 * Returns the text of each element that matches the selector, but whose top or bottom the reader can't see,
 * because it is outside the window, scrolled away or covered. Fails if nothing matches.
 */
const findHidden = async (page: Page, selector: string): Promise<Array<string>> => {
  const elements = await page.evaluate(async (selector) => {
    // The page scrolls in a `ResizeObserver`, which runs after the callbacks of the first frame.
    await new Promise(requestAnimationFrame)
    await new Promise(requestAnimationFrame)
    return Array.from(document.querySelectorAll(selector), (element) => {
      const { bottom, left, top, width } = element.getBoundingClientRect()
      const isSeenAt = (y: number) => element.contains(document.elementFromPoint(left + width / 2, y))
      return { text: element.textContent, isSeen: isSeenAt(top + 2) && isSeenAt(bottom - 2) }
    })
  }, selector)
  assert.isNotEmpty(elements)
  return elements.filter(({ isSeen }) => !isSeen).map(({ text }) => text)
}

// The first is what a browser leaves of a screen of 1366 × 768. The second is the lowest window in which the
// buttons are below the logs (see `look.css`).
describe.for([
  { width: 1366, height: 657 },
  { width: 1440, height: 880 }
])("in a window of $width × $height", (viewport) => {
  it("every section shows its paragraph, Back, Next, the logs and the messages", async ({ open }) => {
    const page = await open("", { viewport, reducedMotion: "reduce" })
    await page.evaluate(() => document.fonts.ready)
    const state = await stateOf(page)
    const hidden: Array<string> = []
    for (const { name, sectionCount } of stories) {
      await state.evaluate(({ openLink }, name) => openLink(`#${name}`), name)
      for (let index = 0; index < sectionCount; index++) {
        await state.evaluate(({ showSection }, index) => showSection(index), index)
        const texts = await findHidden(page, ".sections .now, .turns > *, .logs li, .said li")
        hidden.push(...texts.map((text) => `${name}, part ${index + 1}: ${text}`))
      }
    }
    assert.strictEqual(hidden.join("\n"), "")
  })

  it("the buttons of all five nodes are in view, in a story and in a simulation", async ({ open }) => {
    // This is in the last section, so the link alone must bring the paragraph into view.
    const page = await open("#figure-8?at=99999", { viewport })
    await page.evaluate(() => document.fonts.ready)
    await page.getByRole("button", { name: "Break it from here" }).click()
    assert.deepStrictEqual(await findHidden(page, ".sections .now, .logs li, .changes button"), [])
    await checkAccessibility(page)

    await page.getByRole("button", { name: "Try it yourself" }).click()
    assert.deepStrictEqual(await findHidden(page, ".logs li, .changes button"), [])
  })
})

it("each pattern of the Go page has code of the real node, and a link in the contents", async ({ open }) => {
  // A pattern is one chapter of "From Go to Effect". Each `.place` in it quotes a place in the library's
  // sources that uses the pattern.
  const page = await open("go.html", {})
  const quotesPerPattern = await page.evaluate(() =>
    Array.from(
      document.querySelectorAll(".pattern"),
      (pattern) => pattern.querySelectorAll(".place pre").length
    )
  )
  assert.isNotEmpty(quotesPerPattern)
  assert.notInclude(quotesPerPattern, 0)
  assert.strictEqual(await page.locator(".contents a").count(), quotesPerPattern.length)
})

it("all code on the Go page has syntax colours", async ({ open }) => {
  const page = await open("go.html", {})
  assert.strictEqual(await page.locator("pre:not(:has(span))").count(), 0, "code without syntax colours")
})

it("the page's Content-Security-Policy refuses an injected script", async ({ browser }) => {
  // The browser reports the violation on the console. The fixture `open` would fail the test for that.
  const page = await browser.newPage()
  await page.goto(inject("pageUrl"))
  const insert = page.evaluate(() => {
    const script = document.createElement("script")
    script.textContent = "document.title = 'changed'"
    document.body.append(script)
  })
  await expect(insert).rejects.toThrow("requires 'TrustedScript'")
})

it("on a phone with the browser's bars, the player does not cover the logs of Figure 8", async ({ open }) => {
  const page = await open("#figure-8?at=900", { viewport: { ...phone, height: 750 } })
  await page.locator(".logs li").first().waitFor()
  await page.evaluate(() => document.fonts.ready)
  await page.screenshot({ path: path.join(screenshots, "figure-8-short-phone.png") })
  expect(await findHidden(page, ".logs li, .controls .play")).toEqual([])
})

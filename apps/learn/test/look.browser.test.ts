/**
 * The page on a desktop and on a phone, in both themes: it is accessible and fits the screen. Pictures for
 * the eye are written to `apps/learn/screenshots`.
 */
import * as path from "node:path"
import { checkAccess, it, looks, phone } from "../../../tests/support/Browser.ts"
import { assert, describe, expect, inject } from "vitest"
import { stateOf } from "./browser/stateOf.ts"

const screenshots = path.resolve(import.meta.dirname, "../screenshots")

const pages = [
  { name: "story", address: "#two-leaders?at=3350" },
  { name: "changed", address: "#two-leaders?at=1500&do=cluster+of+5&do=n1+is+elected&do=n1+crashes" },
  { name: "figure-8", address: "#figure-8?at=900" },
  { name: "members", address: "#other-members?at=1350" },
  { name: "go", address: "go.html" },
  { name: "more", address: "more.html" }
]

describe.for(looks)("at $width pixels, $colorScheme", ({ width, ...look }) => {
  it.for(pages)("$name", async ({ address, name }, { open }) => {
    const page = await open(address, look)
    await page.evaluate(() => document.fonts.ready)
    await page.screenshot({ path: path.join(screenshots, `${name}-${width}-${look.colorScheme}.png`) })
    const height = await page.evaluate(() => document.documentElement.scrollHeight)
    if (address.startsWith("#")) assert.strictEqual(height, look.viewport.height, "the page scrolls")
    // The contrast of thousands of coloured tokens takes seconds to check, and all listings have the same
    // colours.
    await page.evaluate(() => {
      for (const listing of Array.from(document.querySelectorAll("pre")).slice(3)) listing.remove()
    })
    await checkAccess(page)
  })
})

it("every part of every story fits the screen of a phone", async ({ open }) => {
  const page = await open("", { viewport: phone })
  const state = await stateOf(page)
  const tooHigh = await state.evaluate(async ({ go, open, sections, stories }) => {
    const found: Array<string> = []
    for (const { name } of stories) {
      open({ _tag: "Story", name, commands: [], atMillis: 0 })
      for (const [at, { fromMillis }] of sections.value.entries()) {
        go(fromMillis)
        await new Promise(requestAnimationFrame)
        const { clientHeight, scrollHeight } = document.documentElement
        if (scrollHeight > clientHeight) found.push(`${name}, part ${at + 1}: ${scrollHeight} pixels`)
      }
    }
    return found
  })
  // As one text, so that a failure names all of them.
  assert.strictEqual(tooHigh.join("\n"), "")
})

it("every pattern shows code of the real node", async ({ open }) => {
  const page = await open("go.html", {})
  const counts = await page.evaluate(() =>
    Array.from(document.querySelectorAll(".pattern"), (one) => one.querySelectorAll(".place pre").length)
  )
  assert.isNotEmpty(counts)
  assert.notInclude(counts, 0)
  assert.strictEqual(await page.locator(".contents a").count(), counts.length)
  assert.strictEqual(await page.locator("pre:not(:has(span))").count(), 0, "code without syntax colours")
})

it("the page refuses a script that something has written into it", async ({ browser }) => {
  // Not with `open`, which allows nothing on the console.
  const page = await browser.newPage()
  await page.goto(inject("pageUrl"))
  const insert = page.evaluate(() => {
    const script = document.createElement("script")
    script.textContent = "document.title = 'changed'"
    document.body.append(script)
  })
  await expect(insert).rejects.toThrow("requires 'TrustedScript'")
})

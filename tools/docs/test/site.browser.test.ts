/** The built site below a base path, as on GitHub Pages. The build fails on a broken link or anchor. */
import { type Browser, type BrowserContextOptions, chromium, type Page } from "playwright-core"
import { beforeAll, describe, expect, it } from "vitest"
import { find, timeoutMillis } from "../../vitest/Chromium.ts"
import { build } from "../site/build.ts"
import { serve } from "../site/serve.ts"

const base = "/effect-raft/"

let browser: Browser
let home: string

const newPage = async (options?: BrowserContextOptions): Promise<Page> => {
  const page = await browser.newPage(options)
  page.setDefaultTimeout(timeoutMillis)
  return page
}

beforeAll(async () => {
  await build(base)
  const { server, url } = await serve(base)
  home = url
  browser = await chromium.launch(find())
  return async () => {
    await browser.close()
    server.close()
  }
})

describe.each([1440, 390])("the site at %i px", (width) => {
  let page: Page
  const problems: Array<string> = []

  beforeAll(async () => {
    page = await newPage({ viewport: { width, height: 900 }, reducedMotion: "reduce" })
    page.on("pageerror", (error) => problems.push(error.message))
    page.on("response", (response) => response.status() >= 400 && problems.push(response.url()))
    await page.goto(home, { waitUntil: "networkidle" })
    return () => page.close()
  })

  it("has a landing page on which nothing is cut off or scrolls sideways", async () => {
    await page.getByRole("heading", { level: 1, name: "survives the loss of a machine" }).waitFor()
    const cutOff = await page.locator(".landing, .landing *").evaluateAll((elements) =>
      elements
        .filter((element) => {
          const { left, right } = element.getBoundingClientRect()
          const overflows = element.clientWidth > 0 && element.scrollWidth > element.clientWidth + 1
          return left < 0 || right > innerWidth || overflows
        })
        .map((element) => element.outerHTML.slice(0, 100))
    )
    expect(cutOff).toEqual([])
    expect(await page.evaluate(() => document.documentElement.scrollWidth)).toBeLessThanOrEqual(width)
    expect(problems).toEqual([])
  })

  it("shows the README's figures there, each with its ratio and result", async () => {
    const [heading, ...rows] = await page.locator(".landing tr").allInnerTexts()
    expect(heading).toContain("PostgreSQL")
    expect(rows).not.toEqual([])
    for (const row of rows) expect(row).toMatch(/\t[\d.–]+: (win|mixed|loss)$/)
  })

  it.each([
    ["p99", "docs/PERFORMANCE.html"],
    ["fsync", "docs/concepts/durability.html"],
    ["fencing token", "docs/guides/store/locks.html"],
    ["migration", "docs/guides/sql/migrations.html"]
  ])("finds %s first in %s", async (words, expected) => {
    await page.getByRole("button", { name: "Search" }).click()
    await page.locator("#localsearch-input").fill(words)
    const first = page.locator(".VPLocalSearchBox a.result").first()
    await expect.poll(() => first.getAttribute("href"), { timeout: timeoutMillis }).toContain(base + expected)
    await first.click()
    await page.locator(".vp-doc").getByText(words).first().waitFor()
    await page.waitForURL((url) => url.pathname === base + expected)
    expect(await page.evaluate(() => document.documentElement.scrollWidth)).toBeLessThanOrEqual(width)
    expect(problems).toEqual([])
  })
})

it.each([
  ["API", "@effect-raft/core/StateMachine"],
  ["Stories", "From Go to Effect"]
])("leads to %s", async (name, link) => {
  const page = await newPage()
  await page.goto(home)
  await page.locator(".VPNavBar").getByRole("link", { name, exact: true }).click()
  await page.waitForURL(/\/(api|learn)\/$/)
  await expect
    .poll(() => page.locator("a", { hasText: link }).count(), { timeout: timeoutMillis })
    .toBeGreaterThan(0)
  await page.close()
})

it("leads from a page to the next one of the index", async () => {
  const page = await newPage()
  await page.goto(`${home}docs/tutorials/start-an-application.html`)
  expect(await page.locator(".pager-link.next").getAttribute("href")).toBe(
    `${base}docs/concepts/kinds-of-state.html`
  )
  await page.close()
})

it("lists the tutorials first in llms.txt, whose links all lead to Markdown", async () => {
  const text = await (await fetch(`${home}llms.txt`)).text()
  expect(text.match(/(?<=^## ).*/gm)?.slice(0, 3)).toEqual(["Tutorials", "Concepts", "State machines"])
  for (const [, link] of text.matchAll(/\]\((.*?)\)/g))
    expect(await (await fetch(new URL(link!, home))).text(), link).toMatch(/^# /)
})

/**
 * Tests the documentation site in a real Chromium. The site is built once, and served locally below a base
 * path, as on GitHub Pages. The build itself fails on a broken link or anchor, so no test here checks those
 * in the HTML.
 */
import { type Browser, type BrowserContextOptions, chromium, type Page } from "playwright-core"
import { beforeAll, describe, expect, it } from "vitest"
import { find as findChromium, timeoutMillis } from "../../vitest/Chromium.ts"
import { build } from "../site/build.ts"
import { serve } from "../site/serve.ts"

const base = "/effect-raft/"

const desktopWidth = 1440
const phoneWidth = 390

let browser: Browser
let homeUrl: string

const newPage = async (options?: BrowserContextOptions): Promise<Page> => {
  const page = await browser.newPage(options)
  page.setDefaultTimeout(timeoutMillis)
  return page
}

beforeAll(async () => {
  await build(base)
  const { server, url } = await serve(base)
  homeUrl = url
  browser = await chromium.launch(findChromium())
  return async () => {
    await browser.close()
    server.close()
  }
})

// These tests share one tab and run in order: the first two need the landing page, and the searches leave it.
describe.each([desktopWidth, phoneWidth])("in a window that is %i px wide", (width) => {
  let page: Page
  /** The messages of uncaught errors and the URLs of failed requests, since the tab was opened. */
  const problems: Array<string> = []

  /** The width of the page's content. If it exceeds that of the window, the page scrolls sideways. */
  const contentWidth = () => page.evaluate(() => document.documentElement.scrollWidth)

  beforeAll(async () => {
    page = await newPage({ viewport: { width, height: 900 }, reducedMotion: "reduce" })
    page.on("pageerror", (error) => problems.push(error.message))
    page.on("response", (response) => {
      if (response.status() >= 400) problems.push(response.url())
    })
    await page.goto(homeUrl, { waitUntil: "networkidle" })
    return () => page.close()
  })

  it("the landing page loads without errors, and nothing on it is cut off or scrolls sideways", async () => {
    await page.getByRole("heading", { level: 1, name: "survives the loss of a server" }).waitFor()
    const cutOff = await page.locator(".landing, .landing *").evaluateAll((elements) =>
      elements
        .filter((element) => {
          const { left, right } = element.getBoundingClientRect()
          // The browser rounds both widths to whole pixels, so they may differ by one.
          const overflows = element.clientWidth > 0 && element.scrollWidth > element.clientWidth + 1
          return left < 0 || right > innerWidth || overflows
        })
        .map((element) => element.outerHTML.slice(0, 100))
    )
    expect(cutOff).toEqual([])
    expect(await contentWidth()).toBeLessThanOrEqual(width)
    expect(problems).toEqual([])
  })

  it("the landing page shows the tables of benchmarks, with a ratio and a result in each row", async () => {
    const headings = await page.locator(".landing thead").allInnerTexts()
    const rows = await page.locator(".landing tbody tr").allInnerTexts()
    expect(headings.join()).toContain("PostgreSQL")
    expect(rows).not.toEqual([])
    // Tabs separate the cells, and the last cell reads like "3.02–3.17: win".
    for (const row of rows) expect(row).toMatch(/\t[\d.–]+: (win|mixed|loss)$/)
  })

  it.each([
    ["p99", "docs/PERFORMANCE.html"],
    ["fsync", "docs/concepts/durability.html"],
    ["fencing token", "docs/guides/store/locks.html"],
    ["migration", "docs/guides/sql/migrations.html"]
  ])(
    "a search for %s has %s as its first result, and a click opens that page",
    async (words, expectedPath) => {
      await page.getByRole("button", { name: "Search" }).click()
      await page.locator("#localsearch-input").fill(words)
      const firstResult = page.locator(".VPLocalSearchBox a.result").first()
      await expect
        .poll(() => firstResult.getAttribute("href"), { timeout: timeoutMillis })
        .toContain(base + expectedPath)

      await firstResult.click()
      await page.locator(".vp-doc").getByText(words).first().waitFor()
      await page.waitForURL((url) => url.pathname === base + expectedPath)
      expect(await contentWidth()).toBeLessThanOrEqual(width)
      expect(problems).toEqual([])
    }
  )
})

// VitePress does not build these two parts of the site. Each is recognized by the text of one of its links.
it.each([
  ["API", "@effect-raft/core/StateMachine"],
  ["Stories", "From Go to Effect"]
])("the navigation bar's item %s opens a page that has the link %s", async (name, linkText) => {
  const page = await newPage()
  await page.goto(homeUrl)
  await page.locator(".VPNavBar").getByRole("link", { name, exact: true }).click()
  await page.waitForURL(/\/(api|learn)\/$/)
  await expect
    .poll(() => page.locator("a", { hasText: linkText }).count(), { timeout: timeoutMillis })
    .toBeGreaterThan(0)
  await page.close()
})

it("the link to the next page follows the order of docs/README.md, from the last tutorial to the first concept", async () => {
  const page = await newPage()
  await page.goto(`${homeUrl}docs/tutorials/start-an-application.html`)
  expect(await page.locator(".pager-link.next").getAttribute("href")).toBe(
    `${base}docs/concepts/kinds-of-state.html`
  )
  await page.close()
})

it("llms.txt lists the tutorials first, and all its links lead to Markdown", async () => {
  const text = await (await fetch(`${homeUrl}llms.txt`)).text()
  const headings = text.match(/(?<=^## ).*/gm)
  expect(headings?.slice(0, 3)).toEqual(["Tutorials", "Concepts", "State machines"])
  for (const [, link] of text.matchAll(/\]\((.*?)\)/g)) {
    const response = await fetch(new URL(link!, homeUrl))
    // A Markdown page begins with its title, whereas the page for a missing file is HTML.
    expect(await response.text(), link).toMatch(/^# /)
  }
})

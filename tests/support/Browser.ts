/**
 * Tests of pages in a browser. `open` shows an address, by default of the page with the stories, in a window
 * of its own. No request may leave the page's origin, and nothing may appear on the console, which includes
 * what the Content-Security-Policy has refused.
 */
import { readFileSync } from "node:fs"
import { createRequire } from "node:module"
import type { AxeResults } from "axe-core"
import { type BrowserContextOptions, chromium, type Page, type ViewportSize } from "playwright-core"
import { assert, expect, inject, test } from "vitest"
import * as Chromium from "../../tools/vitest/Chromium.ts"

declare module "vitest" {
  interface ProvidedContext {
    readonly chromium: Chromium.Chromium
    /** The page with the stories. */
    readonly pageUrl: string
  }
}

const desktop = { width: 1440, height: 900 }
export const phone = { width: 390, height: 844 }

/** What a page must look good in. */
export const looks = [
  { width: "1440", viewport: desktop, colorScheme: "light" },
  { width: "1440", viewport: desktop, colorScheme: "dark" },
  { width: "390", viewport: phone, colorScheme: "light", deviceScaleFactor: 2, hasTouch: true },
  { width: "390", viewport: phone, colorScheme: "dark", deviceScaleFactor: 2, hasTouch: true }
] as const

export const it = test
  .extend("args", { scope: "file" }, ["--disable-gpu"])
  .extend("browser", { scope: "file" }, async ({ args }, { onCleanup }) => {
    const browser = await chromium.launch({ ...inject("chromium"), args })
    onCleanup(() => browser.close())
    return browser
  })
  .extend("open", async ({ browser }, { onCleanup }) => {
    const pages: Array<Page> = []
    const errors: Array<string> = []
    onCleanup(async () => {
      for (const page of pages) await page.context().close()
      expect(errors).toEqual([])
    })
    return async (address: string, options: BrowserContextOptions = {}): Promise<Page> => {
      const { href, origin } = new URL(address, inject("pageUrl"))
      const context = await browser.newContext({ viewport: desktop, ...options })
      const page = await context.newPage()
      page.setDefaultTimeout(Chromium.timeoutMillis)
      pages.push(page)
      page.on("console", (message) => {
        // Browsers log every error status, also that of a write whose condition has failed.
        if (!message.text().includes("status of 412")) errors.push(`console: ${message.text()}`)
      })
      page.on("pageerror", (error) => errors.push(`error: ${error.message}`))
      page.on("request", (request) => {
        if (!request.url().startsWith(`${origin}/`) && !request.url().startsWith("data:"))
          errors.push(`request: ${request.url()}`)
      })
      page.on("requestfailed", (request) => {
        // A page may end a request itself.
        if (request.failure()?.errorText !== "net::ERR_ABORTED") errors.push(`failed: ${request.url()}`)
      })
      await page.goto(href)
      return page
    }
  })

/**
 * Resizes the window, and waits until the page has drawn a frame of that size. Before it the plots have their
 * old width, because a `ResizeObserver` is called only as a part of a frame, after the callbacks of
 * `requestAnimationFrame`.
 */
export const resize = async (page: Page, size: ViewportSize): Promise<void> => {
  await page.setViewportSize(size)
  await page.evaluate(async () => {
    await new Promise(requestAnimationFrame)
    await new Promise(requestAnimationFrame)
  })
}

const axe = readFileSync(createRequire(import.meta.url).resolve("axe-core/axe.min.js"), "utf8")

/** WCAG 2.2 AA, and what axe-core recommends beyond it. */
const rules = ["wcag2a", "wcag2aa", "wcag21a", "wcag21aa", "wcag22aa", "best-practice"]

/** Fails if axe-core finds anything, or if the page scrolls sideways. */
export const checkAccess = async (page: Page): Promise<void> => {
  const width = await page.evaluate(() => document.documentElement.scrollWidth)
  assert.strictEqual(width, page.viewportSize()?.width, "the page scrolls sideways")
  await page.evaluate(axe)
  const { violations } = await page.evaluate<AxeResults>(`axe.run({ runOnly: ${JSON.stringify(rules)} })`)
  assert.deepStrictEqual(
    violations.flatMap(({ id, nodes }) => nodes.map(({ html }) => `${id}: ${html}`)),
    []
  )
}

/** Moves the focus with the Tab key to the next element with this name. */
export const tabTo = async (page: Page, name: string): Promise<void> => {
  const wanted = page.locator(":focus").and(page.getByLabel(name, { exact: true }).or(page.getByText(name)))
  for (let presses = 0; presses < 100; presses++) {
    await page.keyboard.press("Tab")
    if ((await wanted.count()) > 0) return
  }
  assert.fail(`The Tab key does not reach "${name}"`)
}

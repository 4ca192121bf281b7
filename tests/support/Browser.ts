/**
 * Support for tests that drive a web page in a real Chromium, through Playwright. They use the `it` of this
 * file, whose fixture `open` loads a page.
 *
 * Besides its own assertions, a test fails if one of its pages throws an uncaught error, sends a request to
 * another origin, has a request fail, or prints to the console. The last also catches violations of the
 * Content-Security-Policy, because the browser reports them there.
 */
import { readFileSync } from "node:fs"
import { createRequire } from "node:module"
import type { AxeResults } from "axe-core"
import { type BrowserContextOptions, chromium, type Page, type ViewportSize } from "playwright-core"
import { assert, expect, inject, test } from "vitest"
import * as Chromium from "../../tools/vitest/Chromium.ts"
import { scale } from "../../tools/vitest/Scale.ts"

declare module "vitest" {
  interface ProvidedContext {
    readonly chromium: Chromium.Chromium
    /** The URL of the page that `effect-raft learn` serves (see apps/learn/test/browser/setup.ts). */
    readonly pageUrl: string
  }
}

const desktop = { width: 1440, height: 900 }
/** What the window of a browser leaves of a small laptop's screen. */
export const laptop = { width: 1366, height: 657 }
export const phone = { width: 390, height: 844 }

/**
 * The combinations of screen and color scheme in which pages are checked. `width` is a label for a test's
 * title, and the other fields are options for `open`. The first two cover both screens and both schemes, so
 * the others need a `TEST_SCALE` above 1.
 */
const allLooks = [
  { width: "1440", viewport: desktop, colorScheme: "dark" },
  { width: "390", viewport: phone, colorScheme: "light", deviceScaleFactor: 2, hasTouch: true },
  { width: "1440", viewport: desktop, colorScheme: "light" },
  { width: "390", viewport: phone, colorScheme: "dark", deviceScaleFactor: 2, hasTouch: true }
] as const
export const looks = scale > 1 ? allLooks : allLooks.slice(0, 2)

interface OpenOptions extends BrowserContextOptions {
  /** The error statuses that the test provokes on purpose. */
  readonly expectedStatuses?: ReadonlyArray<number>
}

/**
 * Vitest's `test`, with these fixtures:
 *
 * - `args` are the command-line flags of Chromium.
 * - `browser` is one Chromium for all tests of a file.
 * - `open(address, options)` loads a page in a new browser context, which is closed after the test. A
 *   relative address is resolved against `pageUrl`. The default screen is `desktop`. Motion is reduced by
 *   default, because without a GPU the dashboard's endless animation keeps the browser busy.
 */
export const it = test
  .extend("args", { scope: "file" }, ["--disable-gpu"])
  .extend("browser", { scope: "file" }, async ({ args }, { onCleanup }) => {
    const browser = await chromium.launch({ ...inject("chromium"), args })
    onCleanup(() => browser.close())
    return browser
  })
  .extend("open", async ({ browser }, { onCleanup }) => {
    const pages: Array<Page> = []
    // Everything that has gone wrong in these pages. It is checked when the test ends.
    const errors: Array<string> = []
    onCleanup(async () => {
      for (const page of pages) await page.context().close()
      expect(errors).toEqual([])
    })
    return async (
      address: string,
      { expectedStatuses = [], ...options }: OpenOptions = {}
    ): Promise<Page> => {
      const { href, origin } = new URL(address, inject("pageUrl"))
      const context = await browser.newContext({ viewport: desktop, reducedMotion: "reduce", ...options })
      const page = await context.newPage()
      page.setDefaultTimeout(Chromium.timeoutMillis)
      pages.push(page)
      page.on("console", (message) => {
        // The browser logs every response with an error status. But 412 is the normal answer to a conditional
        // write whose condition doesn't hold.
        const isExpected = [412, ...expectedStatuses].some((status) =>
          message.text().includes(`status of ${status}`)
        )
        if (!isExpected) errors.push(`console: ${message.text()}`)
      })
      page.on("pageerror", (error) => errors.push(`error: ${error.message}`))
      page.on("request", (request) => {
        const url = request.url()
        const isOwn = url.startsWith(`${origin}/`) || url.startsWith("data:")
        if (!isOwn) errors.push(`request: ${url}`)
      })
      page.on("requestfailed", (request) => {
        // A request that the page itself has aborted is not an error.
        if (request.failure()?.errorText !== "net::ERR_ABORTED") errors.push(`failed: ${request.url()}`)
      })
      await page.goto(href)
      return page
    }
  })

/**
 * Resizes the window, and waits until the page has drawn a frame of that size. Until then, its plots keep
 * their old width, because they are resized by a `ResizeObserver`. Within a frame, the browser calls the
 * observer after the callbacks of `requestAnimationFrame`, so we have to wait for the callback of a second
 * frame.
 */
export const resize = async (page: Page, size: ViewportSize): Promise<void> => {
  await page.setViewportSize(size)
  await page.evaluate(async () => {
    await new Promise(requestAnimationFrame)
    await new Promise(requestAnimationFrame)
  })
}

/** The source of axe-core, an accessibility checker that runs inside the page. */
const axeScript = readFileSync(createRequire(import.meta.url).resolve("axe-core/axe.min.js"), "utf8")

/** WCAG 2.2 AA, and what axe-core recommends beyond it. */
const axeRuleTags = ["wcag2a", "wcag2aa", "wcag21a", "wcag21aa", "wcag22aa", "best-practice"]

/** Checks the page's accessibility. Fails if it scrolls sideways, or if axe-core finds a violation. */
export const checkAccessibility = async (page: Page): Promise<void> => {
  const width = await page.evaluate(() => document.documentElement.scrollWidth)
  assert.strictEqual(width, page.viewportSize()?.width, "the page scrolls sideways")
  if (!(await page.evaluate(() => "axe" in window))) await page.evaluate(axeScript)
  const { violations } = await page.evaluate<AxeResults>(
    `axe.run({ runOnly: ${JSON.stringify(axeRuleTags)}, resultTypes: ["violations"] })`
  )
  assert.deepStrictEqual(
    violations.flatMap(({ id, nodes }) => nodes.map(({ html }) => `${id}: ${html}`)),
    []
  )
}

/** The focus moves in a circle, so the search for an element needs a limit. */
const maxTabPresses = 100

/**
 * Presses the Tab key until the focused element has `name` as its label or in its text. Fails if it reaches
 * no such element.
 */
export const tabTo = async (page: Page, name: string): Promise<void> => {
  const wanted = page.locator(":focus").and(page.getByLabel(name, { exact: true }).or(page.getByText(name)))
  for (let presses = 0; presses < maxTabPresses; presses++) {
    await page.keyboard.press("Tab")
    if ((await wanted.count()) > 0) return
  }
  assert.fail(`The Tab key does not reach "${name}"`)
}

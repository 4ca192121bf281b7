/** The built site below a base path, as on GitHub Pages. The build fails on a broken link or anchor. */
import { type Browser, chromium, type Page } from "playwright-core"
import { beforeAll, describe, expect, it } from "vitest"
import { find } from "../../vitest/Chromium.ts"
import { build } from "../site/build.ts"
import { serve } from "../site/serve.ts"

const base = "/effect-raft/"

let browser: Browser
let home: string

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
    page = await browser.newPage({ viewport: { width, height: 900 }, reducedMotion: "reduce" })
    page.on("pageerror", (error) => problems.push(error.message))
    page.on("response", (response) => response.status() >= 400 && problems.push(response.url()))
    await page.goto(home, { waitUntil: "networkidle" })
    return () => page.close()
  })

  it.each([
    ["p99", "docs/PERFORMANCE.html"],
    ["fsync", "docs/guides/durability.html"],
    ["fencing token", "docs/guides/locks.html"],
    ["migration", "docs/guides/rolling-upgrade.html"]
  ])("finds %s first in %s", async (words, expected) => {
    await page.getByRole("button", { name: "Search" }).click()
    await page.locator("#localsearch-input").fill(words)
    const first = page.locator(".VPLocalSearchBox a.result").first()
    await expect.poll(() => first.getAttribute("href"), { timeout: 10_000 }).toContain(base + expected)
    await first.click()
    await page.locator(".vp-doc").getByText(words).first().waitFor()
    await page.waitForURL((url) => url.pathname === base + expected)
    expect(await page.evaluate(() => document.documentElement.scrollWidth)).toBeLessThanOrEqual(width)
    expect(problems).toEqual([])
  })
})

it.each([
  ["API", "@effect-raft/core/StateMachine"],
  ["Learn Raft", "From Go to Effect"]
])("leads to %s", async (name, link) => {
  const page = await browser.newPage()
  await page.goto(home)
  await page.locator(".VPNavBar").getByRole("link", { name, exact: true }).click()
  await page.waitForURL(/\/(api|learn)\/$/)
  await expect
    .poll(() => page.locator("a", { hasText: link }).count(), { timeout: 10_000 })
    .toBeGreaterThan(0)
  await page.close()
})

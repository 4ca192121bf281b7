/**
 * Tests the dashboard of `effect-raft up` in a real browser. Its buttons break and repair a real cluster of
 * five processes, which runs the key-value store. The tests share that cluster, so each repairs what it
 * breaks.
 */
import type { Page } from "playwright-core"
import { assert, describe } from "vitest"
import { it, tabTo } from "../support/Browser.ts"
import { useCluster } from "./Cluster.ts"

const { dashboard: url } = await useCluster(5)

const waitForHeadline = (page: Page, text: RegExp) =>
  page.getByRole("heading", { level: 1, name: text }).waitFor()

/**
 * Waits until the page reports a leader and five working nodes. Returns the leader's id, with which the
 * page's title begins.
 */
const waitUntilHealthy = async (page: Page): Promise<string> => {
  await waitForHeadline(page, /^n\d leads\. Two nodes may fail\.$/)
  return /^n\d/.exec(await page.title())![0]
}

/** Waits until the page reports that one node is down, and that a node other than `oldLeader` leads. */
const waitForFailover = (page: Page, oldLeader: string) =>
  waitForHeadline(page, new RegExp(`^(?!${oldLeader})n\\d leads\\. One more node may fail\\.$`))

/**
 * Finds the switch of the sample load, but only while it is in this position. That load keeps writing the
 * keys sample/1 to sample/4.
 */
const loadSwitch = (page: Page, position: "on" | "off") =>
  page.getByRole("switch", { name: "Sample load", checked: position === "on" })

describe("on the dashboard of effect-raft up, a user can kill the leader, write a key, switch the sample load and cut a link", () => {
  it("with the mouse", async ({ open }) => {
    const page = await open(url, { reducedMotion: "no-preference" })
    const press = (name: string) => page.getByRole("button", { name, exact: true }).click()

    // Kill the leader.
    const leader = await waitUntilHealthy(page)
    await press("Kill the leader")
    await waitForFailover(page, leader)

    // Create a key, and then overwrite it. The list of keys shows each saved value as a button.
    await page.getByRole("searchbox").fill("greeting")
    await page.getByRole("button", { name: /^greeting/ }).click()
    const value = page.getByRole("textbox", { name: "Value of greeting" })
    for (const text of ["hello", "hallo"]) {
      await value.fill(text)
      await press("Save")
      await page.getByRole("button", { name: text, exact: true }).waitFor()
    }
    const read = await fetch(`${url}/kv/greeting`)
    assert.strictEqual(await read.text(), "hallo")

    // Switch the sample load on, restart the old leader, and switch the load off once its keys have appeared.
    await page.getByRole("searchbox").fill("")
    await loadSwitch(page, "off").click()
    await press(`Start ${leader}`)
    await page.getByRole("button", { name: /^sample\/4/ }).waitFor()
    await loadSwitch(page, "on").click()
    await loadSwitch(page, "off").waitFor()
    await waitUntilHealthy(page)

    // Cut a link and heal it. Each text is the <title> of a line in the SVG drawing, so the click goes to its
    // parent.
    await page.getByText("Cut the link between n1 and n2").locator("..").click({ force: true })
    await page.getByText("Heal the link between n1 and n2").locator("..").click({ force: true })
    await page.getByText("Cut the link between n1 and n2").waitFor({ state: "attached" })
  })

  it("with the keyboard alone", async ({ open }) => {
    const page = await open(url)
    const press = async (name: string) => {
      await tabTo(page, name)
      await page.keyboard.press("Enter")
    }

    // Kill the leader, and restart it.
    const leader = await waitUntilHealthy(page)
    await press(`Kill ${leader}`)
    await waitForFailover(page, leader)
    // The focus stays on the button, which has changed from "Kill" to "Start".
    await page
      .locator(":focus")
      .and(page.getByLabel(`Start ${leader}`))
      .waitFor()
    await page.keyboard.press("Enter")
    await waitUntilHealthy(page)

    // Create a key.
    await tabTo(page, "Find keys by prefix, or name a new one")
    await page.keyboard.type("farewell")
    await page.keyboard.press("Enter")
    await tabTo(page, "Value of farewell")
    await page.keyboard.type("bye")
    await press("Save")
    await page.getByRole("button", { name: "bye", exact: true }).waitFor()

    // Cut a link and heal it, in the dialog of n1. Here too, the focus stays on the button.
    await page.getByLabel("More about n1").focus()
    await page.keyboard.press("Enter")
    await press("Cut n1 – n2")
    await page.getByText("Heal n1 – n2").waitFor()
    await page.keyboard.press("Enter")
    await page.getByText("Cut n1 – n2").waitFor()
    await page.keyboard.press("Escape")
    await page.getByRole("dialog").waitFor({ state: "hidden" })

    // Switch the sample load on and off.
    await press("Sample load")
    await loadSwitch(page, "on").waitFor()
    await page.keyboard.press("Enter")
    await loadSwitch(page, "off").waitFor()
  })
})

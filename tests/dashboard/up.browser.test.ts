/** The dashboard of `effect-raft up`: a real cluster, which the buttons of the page break and repair. */
import type { Page } from "playwright-core"
import { assert, describe } from "vitest"
import { it, tabTo } from "../support/Browser.ts"
import { useCluster } from "./Cluster.ts"

const { dashboard: url } = await useCluster(5)

const headline = (page: Page, text: RegExp) => page.getByRole("heading", { level: 1, name: text }).waitFor()

const leaderOf = async (page: Page): Promise<string> => {
  await headline(page, /^n\d leads\. Two nodes may fail\.$/)
  return /^n\d/.exec(await page.title())![0]
}

describe("the dashboard of up", () => {
  it("kills the leader, names the next one, writes a key, switches the sample load, and cuts and heals a link", async ({
    open
  }) => {
    const page = await open(url)
    const press = (name: string) => page.getByRole("button", { name, exact: true }).click()
    const leader = await leaderOf(page)
    await press("Kill the leader")
    await headline(page, new RegExp(`^(?!${leader})n\\d leads\\. One more node may fail\\.$`))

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

    const load = (checked: boolean) => page.getByRole("switch", { name: "Sample load", checked })
    await page.getByRole("searchbox").fill("")
    await load(false).click()
    await press(`Start ${leader}`)
    await page.getByRole("button", { name: /^sample\/4/ }).waitFor()
    await load(true).click()
    await load(false).waitFor()
    await leaderOf(page)
    await page.getByText("Cut the link between n1 and n2").locator("..").click({ force: true })
    await page.getByText("Heal the link between n1 and n2").locator("..").click({ force: true })
    await page.getByText("Cut the link between n1 and n2").waitFor({ state: "attached" })
  })

  it("does the same with the keyboard alone", async ({ open }) => {
    const page = await open(url)
    const press = async (name: string) => {
      await tabTo(page, name)
      await page.keyboard.press("Enter")
    }
    const leader = await leaderOf(page)
    await press(`Kill ${leader}`)
    await headline(page, new RegExp(`^(?!${leader})n\\d leads\\. One more node may fail\\.$`))
    // The focus stays on the button, which starts the node now.
    await page
      .locator(":focus")
      .and(page.getByLabel(`Start ${leader}`))
      .waitFor()
    await page.keyboard.press("Enter")
    await leaderOf(page)

    await tabTo(page, "Find a key, or name a new one")
    await page.keyboard.type("farewell")
    await page.keyboard.press("Enter")
    await tabTo(page, "Value of farewell")
    await page.keyboard.type("bye")
    await press("Save")
    await page.getByRole("button", { name: "bye", exact: true }).waitFor()

    await page.getByLabel("More about n1").focus()
    await page.keyboard.press("Enter")
    await press("Cut n1 – n2")
    await page.getByText("Heal n1 – n2").waitFor()
    await page.keyboard.press("Enter")
    await page.getByText("Cut n1 – n2").waitFor()
    await page.keyboard.press("Escape")
    await page.getByRole("dialog").waitFor({ state: "hidden" })
  })
})

/** The dashboard of `effect-raft up`: a real cluster, which the buttons of the page break and repair. */
import { spawn } from "node:child_process"
import { once } from "node:events"
import { mkdtemp, rm } from "node:fs/promises"
import { tmpdir } from "node:os"
import * as path from "node:path"
import * as readline from "node:readline"
import type { Page } from "playwright-core"
import { afterAll, assert, beforeAll, describe } from "vitest"
import { it, tabTo } from "../support/Browser.ts"
import { reserveBasePort } from "./ReservedPorts.ts"

const program = path.resolve(import.meta.dirname, "../../packages/cli/src/main.ts")
const base = await reserveBasePort(5)

let url = ""
let stop = async (): Promise<void> => undefined

beforeAll(async () => {
  const directory = await mkdtemp(path.join(tmpdir(), "effect-raft-dashboard-"))
  const place = ["--directory", directory, "--base-port", String(base)]
  // On a busy machine a leader is sometimes late, and a page that shows another election is not what is tested.
  const flags = ["--nodes", "5", "--election-timeout", "3000", "--heartbeat", "300", ...place]
  const up = spawn(process.execPath, [program, "up", ...flags], { stdio: ["ignore", "pipe", "inherit"] })
  const ended = once(up, "close")
  stop = async () => {
    up.kill()
    await ended
    await rm(directory, { recursive: true })
  }
  const lines = readline.createInterface(up.stdout)
  url = await new Promise((resolve, reject) => {
    lines.on("line", (line) => {
      const found = /^in a browser: +(\S+)/.exec(line)?.[1]
      if (found !== undefined) resolve(found)
    })
    lines.on("close", () => reject(new Error("effect-raft up has ended")))
  })
})
afterAll(() => stop())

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

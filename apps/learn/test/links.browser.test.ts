/** A copied link opens the same run, in a browser and in Node. */
import { createHash } from "node:crypto"
import { NodeId } from "@effect-raft/core/internal/raft/model/NodeId"
import * as SimulatedRun from "../src/recording/SimulatedRun.ts"
import { it } from "../../../tests/support/Browser.ts"
import type { Page } from "playwright-core"
import { assert, describe, expect } from "vitest"
import { timeoutMillis } from "../../../tools/vitest/Chromium.ts"
import * as Address from "../src/Address.ts"
import { stateOf } from "./browser/stateOf.ts"

const digestOf = (text: string): string => createHash("sha256").update(text).digest("hex")

/** Everything that the page knows of its run. */
const digestInBrowser = async (page: Page): Promise<string> => {
  const state = await stateOf(page)
  return digestOf(await state.evaluate(({ recording }) => JSON.stringify(recording.value)))
}

const digestInNode = (link: string): string => {
  const address = Address.parse(new URL(link).hash)
  if (address?._tag !== "Run") return assert.fail(`${link} has no run`)
  const run = SimulatedRun.start(address.run)
  run.runUntil(address.atMillis)
  return digestOf(JSON.stringify(run.recording))
}

/**
 * Ends when the page has opened its new address. A navigation ends earlier, because the browser sends the
 * event in a later task.
 */
const navigate = async (page: Page, go: () => Promise<unknown>): Promise<void> => {
  const change = await page.evaluateHandle(() => ({
    seen: new Promise<void>((resolve) => addEventListener("hashchange", () => resolve(), { once: true }))
  }))
  await go()
  await change.evaluate(({ seen }) => seen)
}

const nodes = Array.from({ length: 5 }, (_, at) => NodeId.make(`n${at + 1}`))

/** A run in which every node is written to, cut off, crashed and restarted, each time another one first. */
const eventful = (seed: number): SimulatedRun.Run => {
  const nodeAt = (position: number) => nodes[(position + seed) % nodes.length]!
  const acts = Array.from({ length: 30 }, (_, at): SimulatedRun.Act => {
    const node = nodeAt(Math.floor(at / 6))
    const kinds: ReadonlyArray<SimulatedRun.Act> = [
      { _tag: "Propose", node, command: `${at}` },
      { _tag: "CutOff", nodes: [node, nodeAt(at)] },
      { _tag: "Crash", node: nodeAt(at) },
      { _tag: "Propose", node: nodeAt(at + 1), command: `${at}` },
      { _tag: "Restart", node: nodeAt(at - 2) },
      { _tag: "Heal" }
    ]
    return kinds[at % kinds.length]!
  })
  return {
    seed: `${seed}`,
    settings: SimulatedRun.defaultSettings,
    acts: acts.map((act, at) => ({ atMillis: 900 + at * 170, act }))
  }
}

describe("a link", () => {
  it("copied after the reader has played with the cluster opens the same run", async ({ open }) => {
    const permissions = ["clipboard-read", "clipboard-write"]
    const page = await open("", { permissions })
    await page.clock.install()
    const press = (name: string | RegExp) => page.getByRole("button", { name }).first().click()
    await press("Try it yourself")
    await page.clock.runFor(6_000)
    await press(/^Write a command/)
    await page.clock.runFor(1_000)
    await press("Crash n1")
    await page.clock.runFor(5_000)
    await press("Pause")
    // To a whole millisecond, as in a link.
    await press("One step on")
    await press("Copy link")
    const isCopied = () => page.evaluate(async () => (await navigator.clipboard.readText()) === location.href)
    await expect.poll(isCopied, { timeout: timeoutMillis }).toBe(true)
    const link = await page.evaluate(() => navigator.clipboard.readText())

    const other = await open(new URL(link).hash)
    assert.strictEqual(await digestInBrowser(other), await digestInBrowser(page))
    assert.strictEqual(await digestInBrowser(other), digestInNode(link))
  })

  it("gives the same run in Node and in the browser, for 20 seeds", async ({ open }) => {
    const page = await open("")
    const digests = new Set<string>()
    for (let seed = 1; seed <= 20; seed++) {
      const link = new URL(Address.format({ _tag: "Run", run: eventful(seed), atMillis: 7_000 }), page.url())
      await navigate(page, () => page.goto(link.href))
      const digest = await digestInBrowser(page)
      assert.strictEqual(digest, digestInNode(link.href), `seed ${seed}`)
      digests.add(digest)
    }
    assert.strictEqual(digests.size, 20)
  })
})

it("a link to a run that another version has made says that this one differs", async ({ open }) => {
  const link = (check: string) => Address.format({ _tag: "Run", run: eventful(1), atMillis: 7_000, check })
  const run = SimulatedRun.start(eventful(1))
  run.runUntil(9_000)
  const same = await open(link(Address.checkOf(run.recording, 7_000)))
  await same.getByRole("heading", { name: "Try it yourself" }).waitFor()
  assert.strictEqual(await same.getByRole("alert").count(), 0)
  const other = await open(link("1.1"))
  await other.getByText("This link comes from another version of effect-raft").waitFor()
})

it("a damaged link shows the first story, and says so", async ({ open }) => {
  for (const fragment of ["#no-story", "#two-leaders?do=nonsense", "#try?run=%7B"]) {
    const page = await open(fragment)
    await page.getByRole("alert").waitFor()
    await page.getByRole("heading", { name: "Why a majority" }).waitFor()
  }
})

it("the browser's back button leads to the moment that the reader has left", async ({ open }) => {
  const page = await open("#two-leaders?at=1500")
  const state = await stateOf(page)
  const momentOf = () => state.evaluate(({ atMillis, title }) => [title.value, atMillis.value])
  await page.getByRole("button", { name: "Try it yourself" }).click()
  await navigate(page, () => page.goBack())
  assert.deepStrictEqual(await momentOf(), ["Two leaders at once", 1_500])
  await page.getByRole("button", { name: "Break it from here" }).click()
  await page.getByRole("button", { name: "Crash n1" }).click()
  await page.getByRole("button", { name: "Crash n2" }).click()
  await navigate(page, () => page.goBack())
  assert.deepStrictEqual(await momentOf(), ["Two leaders at once", 1_500])
  await page.getByText("Two of five is not a majority").waitFor()
})

/** Reading the stories in a browser, with the mouse and with the keyboard. */
import { it, phone, tabTo } from "../../../tests/support/Browser.ts"
import type { Page } from "playwright-core"
import { assert, describe } from "vitest"
import { stateOf } from "./browser/stateOf.ts"
import { stories } from "./browser/stories.ts"

const button = (page: Page, name: string) => page.getByRole("button", { name, exact: true })

/** Lets time pass until the page stops playing. */
const playOut = async (page: Page): Promise<void> => {
  const state = await stateOf(page)
  // In the largest portions that the page accepts.
  do await page.clock.fastForward(100)
  while (await state.evaluate(({ isPlaying }) => isPlaying.value))
}

/** The number of the current section. */
const sectionOf = async (page: Page): Promise<number> =>
  Number(await page.locator("[aria-current=step] .number").textContent())

describe("a story", () => {
  it.for(stories)("$name plays to its end, and can be dragged back", async ({ name }, { open }) => {
    const page = await open(`#${name}`)
    await page.clock.install()
    await button(page, "Play").click()
    await playOut(page)
    assert.strictEqual(await sectionOf(page), await page.locator(".sections li").count())

    const line = (await page.getByRole("slider", { name: "Moment" }).boundingBox())!
    const y = line.y + line.height / 2
    await page.mouse.move(line.x + line.width - 4, y)
    await page.mouse.down()
    await page.mouse.move(line.x + 4, y, { steps: 8 })
    await page.mouse.up()
    assert.strictEqual(await sectionOf(page), 1)
  })
})

it("the buttons lead from story to story on a phone, too", async ({ open }) => {
  const [story, next] = stories
  const page = await open(`#${story!.name}`, { viewport: phone })
  await page.clock.install()
  for (let section = 1; section < story!.sections; section++) {
    await button(page, "Next").click()
    await playOut(page)
  }
  await page.getByRole("link", { name: "Next", exact: true }).click()
  await page.getByRole("heading", { name: next!.title }).waitFor()
  await page.getByRole("combobox", { name: "Story" }).selectOption({ label: "7. Figure 8" })
  await page.getByRole("heading", { name: /Figure 8$/ }).waitFor()
})

it("a story opens on what its first step says, and a step leads to its rule and back", async ({ open }) => {
  const page = await open("", { reducedMotion: "reduce" })
  await page.locator(".logs li", { hasText: "n1 leader" }).waitFor()
  await page.getByRole("link", { name: "2 Election" }).click()
  await page.getByRole("button", { name: /So n1 becomes a candidate/ }).click()
  await page.locator(".said").getByText("RequestVote", { exact: true }).waitFor()
  await page.getByRole("link", { name: "The rule: Election.becomeCandidate" }).click()
  await page.locator(":target pre", { hasText: "const becomeCandidate" }).waitFor()
  await page.goBack()
  assert.strictEqual(await sectionOf(page), 3)
})

it("a scenario of the tests can be played, too", async ({ open }) => {
  const page = await open("")
  await page.getByRole("link", { name: "More" }).click()
  await page.getByRole("link", { name: /^Figure 7/ }).click()
  await page.getByRole("heading", { name: /^Figure 7/ }).waitFor()
  await page.clock.install()
  await button(page, "Next").click()
  await playOut(page)
  assert.strictEqual(await sectionOf(page), 2)
})

describe("the buttons that change a story", () => {
  it("say that a node joins those that are cut off already", async ({ open }) => {
    const page = await open("#two-leaders?at=1500")
    await button(page, "Break it from here").click()
    await button(page, "Reconnect n1").waitFor()
    await button(page, "Join n1 with n3").waitFor()
  })

  it("let slow disks finish, so that a leader can be elected", async ({ open }) => {
    const page = await open("#disk-first?at=0")
    await page.clock.install()
    await button(page, "Break it from here").click()
    for (const name of ["Let n3 time out", "fsync on n3", "fsync on n2"]) {
      await button(page, name).click()
      await playOut(page)
    }
    await button(page, "Write a command at n3").waitFor()
  })
})

describe("the keyboard alone", () => {
  it("leads through a story to the next one", async ({ open }) => {
    const [story, next] = stories
    const page = await open(`#${story!.name}`)
    await page.clock.install()
    await tabTo(page, "Next")
    for (let section = await sectionOf(page); section < story!.sections; section++) {
      await page.keyboard.press("Enter")
      await playOut(page)
      assert.strictEqual(await sectionOf(page), section + 1)
    }
    await tabTo(page, "Next")
    await page.keyboard.press("Enter")
    await page.getByRole("heading", { name: next!.title }).waitFor()
  })

  it("chooses a moment and breaks something there", async ({ open }) => {
    const page = await open("#two-leaders?at=0")
    await page.clock.install()
    const state = await stateOf(page)
    await tabTo(page, "Moment")
    for (let step = 0; step < 8; step++) await page.keyboard.press("ArrowRight")
    await page.keyboard.press("ArrowLeft")
    assert.strictEqual(await state.evaluate(({ atMillis }) => atMillis.value), 700)

    await page.keyboard.press("Shift+Tab")
    await page.keyboard.press("Shift+Tab")
    await page.keyboard.press("Enter")
    await tabTo(page, "Crash n1")
    await page.keyboard.press("Enter")
    await playOut(page)
    await tabTo(page, "Restart n1")
  })
})

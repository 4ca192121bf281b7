/**
 * Tests reading the stories of the learn page in a real Chromium, with the mouse and with the keyboard.
 *
 * A story is a list of numbered _sections_: each is a paragraph of text, and the events in the cluster that
 * it describes. An address such as `#two-leaders?at=1500` opens a story at a time, in milliseconds. Tests
 * that play a story install Playwright's fake clock, so that they decide how fast the time passes.
 */
import { it, phone, tabTo } from "../../../tests/support/Browser.ts"
import type { Page } from "playwright-core"
import { assert, describe } from "vitest"
import { stateOf } from "./browser/stateOf.ts"
import { stories } from "./browser/stories.ts"

const button = (page: Page, name: string) => page.getByRole("button", { name, exact: true })

/** The page ignores any time beyond this between two frames (see `src/main.tsx`). */
const maxFrameMillis = 100

/** Without this, "Next" jumps to the end of a section instead of playing it. */
const withMotion = { reducedMotion: "no-preference" } as const

/** Advances the fake clock until the page stops playing. To save frames, it skips ahead after each. */
const playOut = async (page: Page): Promise<void> => {
  const state = await stateOf(page)
  do {
    await page.clock.fastForward(maxFrameMillis)
    await state.evaluate(({ tick }, millis) => tick(millis), 9 * maxFrameMillis)
  } while (await state.evaluate(({ isPlaying }) => isPlaying.value))
}

/** The number of the section that the page marks as current, from 1. */
const currentSection = async (page: Page): Promise<number> =>
  Number(await page.locator("[aria-current=step] .number").textContent())

describe("a story", () => {
  it.for(stories)(
    "$name plays to its end, and dragging the slider back shows its first section",
    async ({ name }, { open }) => {
      const page = await open(`#${name}`)
      await page.clock.install()
      await button(page, "Play").click()
      await playOut(page)
      assert.strictEqual(await currentSection(page), await page.locator(".sections li").count())
      const state = await stateOf(page)
      const millisLeft = await state.evaluate(
        ({ atMillis, recording }) => recording.value.endMillis - atMillis.value
      )
      assert.strictEqual(millisLeft, 0)

      // Drag from just inside the slider's right end to just inside its left end.
      const slider = (await page.getByRole("slider", { name: "Moment" }).boundingBox())!
      const middleY = slider.y + slider.height / 2
      await page.mouse.move(slider.x + slider.width - 4, middleY)
      await page.mouse.down()
      await page.mouse.move(slider.x + 4, middleY, { steps: 8 })
      await page.mouse.up()
      assert.strictEqual(await currentSection(page), 1)
    }
  )
})

it("on a phone, Next leads through a story to the next one, and the menu leads to another", async ({
  open
}) => {
  const [story, next] = stories
  const page = await open(`#${story!.name}`, { ...withMotion, viewport: phone })
  await page.clock.install()
  for (let section = 1; section < story!.sectionCount; section++) {
    await button(page, "Next").click()
    await playOut(page)
  }
  // In the last section, Next opens the next story.
  await button(page, "Next").click()
  await page.getByRole("heading", { name: next!.title }).waitFor()

  await page.getByRole("combobox", { name: "Story" }).selectOption({ label: "7. Figure 8" })
  await page.getByRole("heading", { name: /Figure 8$/ }).waitFor()
})

it("a story opens at the moment that its first section describes", async ({ open }) => {
  const page = await open("")
  // The first section of the first story says that n1 leads. At time 0 it is still a follower.
  await page.locator(".logs li", { hasText: "n1 leader" }).waitFor()
})

it("a node is called a pre-candidate during its pre-vote, and a candidate after it", async ({ open }) => {
  const page = await open("#first-election")
  for (const role of ["pre-candidate", "candidate"]) {
    await button(page, "Next").click()
    await page.locator(".logs li", { hasText: `n1 ${role}` }).waitFor()
  }
})

it("Play replays a changed story from its start, but an action without any effect does not", async ({
  open
}) => {
  const page = await open("#disk-first?at=0")
  const state = await stateOf(page)
  const shownMillis = () => state.evaluate(({ atMillis }) => atMillis.value)
  await page.clock.install({ time: 0 })
  await page.clock.pauseAt(3_600_000)
  await button(page, "Break it from here").click()
  await button(page, "Let n3 time out").click()
  await playOut(page)
  const endMillis = await shownMillis()

  // n1 has nothing to write.
  await button(page, "fsync on n1").click()
  assert.strictEqual(await shownMillis(), endMillis)
  await playOut(page)

  await button(page, "Play").click()
  assert.strictEqual(await shownMillis(), 0)
})

it("a reload shows the same section, while it plays and after it has come to rest", async ({ open }) => {
  const page = await open("#figure-8", withMotion)
  const shownMillis = async () => (await stateOf(page)).evaluate(({ atMillis }) => atMillis.value)
  // While the clock stands still, a section stays at its beginning.
  await page.clock.install({ time: 0 })
  await page.clock.pauseAt(3_600_000)

  await button(page, "Next").click()
  await page.reload()
  assert.strictEqual(await currentSection(page), 2)

  await button(page, "Next").click()
  await playOut(page)
  const restingMillis = await shownMillis()
  await page.reload()
  assert.strictEqual(await currentSection(page), 3)
  assert.strictEqual(await shownMillis(), restingMillis)
})

it("a section links to the source of its rule, and the back button returns to that section", async ({
  open
}) => {
  const page = await open("")

  // Choose the third section of the second story. `.said` lists the messages that it has sent.
  await page.getByRole("link", { name: "2 Election" }).click()
  await page.getByRole("button", { name: /So n1 becomes a candidate/ }).click()
  await page.locator(".said").getByText("RequestVote", { exact: true }).waitFor()

  // The rule is the function of the library that decides what happens in the section.
  await page.getByRole("link", { name: "The rule: Election.becomeCandidate" }).click()
  await page.locator(":target pre", { hasText: "const becomeCandidate" }).waitFor()

  await page.goBack()
  assert.strictEqual(await currentSection(page), 3)
})

it("a script of the library's tests, chosen on the page More, plays like a story", async ({ open }) => {
  const page = await open("", withMotion)
  await page.getByRole("link", { name: "More" }).click()
  await page.getByRole("link", { name: /^Figure 7/ }).click()
  await page.getByRole("heading", { name: /^Figure 7/ }).waitFor()
  await page.clock.install()
  await button(page, "Next").click()
  await playOut(page)
  assert.strictEqual(await currentSection(page), 2)
})

describe("the buttons that change a story", () => {
  it("offer to reconnect a node that is cut off, and to put another node on its side", async ({ open }) => {
    // At this time n1 and n2 are cut off from the rest.
    const page = await open("#two-leaders?at=1500")
    await button(page, "Break it from here").click()
    await button(page, "Reconnect n1").waitFor()
    await button(page, "Join n1 with n3").waitFor()
  })

  it("crash a node at a double click, and don't restart it", async ({ open }) => {
    const page = await open("#two-leaders?at=1500")
    await page.clock.install()
    await button(page, "Break it from here").click()
    await button(page, "Crash n1").click()
    await playOut(page)
    await button(page, "Restart n1").dispatchEvent("click", { detail: 2 })
    await playOut(page)
    assert.strictEqual(await button(page, "Restart n1").count(), 1)
  })

  it("let slow disks finish their writes, so that a leader can be elected", async ({ open }) => {
    // In this story of three nodes a write finishes only on request, and a vote counts only once it is on
    // disk.
    const page = await open("#disk-first?at=0")
    await page.clock.install()
    await button(page, "Break it from here").click()
    for (const name of ["Let n3 time out", "fsync on n3", "fsync on n2"]) {
      await button(page, name).click()
      await playOut(page)
    }
    // Only a leader has this button.
    await button(page, "Write a command at n3").waitFor()
  })
})

describe("the keyboard alone", () => {
  it("leads through a story to the next one", async ({ open }) => {
    const [story, next] = stories
    const page = await open(`#${story!.name}`, withMotion)
    await page.clock.install()
    await tabTo(page, "Next")
    for (let section = await currentSection(page); section < story!.sectionCount; section++) {
      await page.keyboard.press("Enter")
      await playOut(page)
      assert.strictEqual(await currentSection(page), section + 1)
    }
    // In the last section, the button still has the focus.
    assert.deepStrictEqual(await page.locator(":focus").allTextContents(), [`Next${next!.title}`])
    await page.keyboard.press("Enter")
    await page.getByRole("heading", { name: next!.title }).waitFor()
  })

  it("chooses a moment of a story and crashes a node there", async ({ open }) => {
    const page = await open("#two-leaders?at=0")
    await page.clock.install()
    const state = await stateOf(page)

    // On the slider, each arrow key moves by 100 ms.
    await tabTo(page, "Moment")
    for (let step = 0; step < 8; step++) await page.keyboard.press("ArrowRight")
    await page.keyboard.press("ArrowLeft")
    assert.strictEqual(await state.evaluate(({ atMillis }) => atMillis.value), 700)

    // Go back past "Copy link" to "Break it from here", and press that.
    await page.keyboard.press("Shift+Tab")
    await page.keyboard.press("Shift+Tab")
    await page.keyboard.press("Enter")

    // Crash n1. Only a node that is down has the button "Restart", and `tabTo` fails if it finds none.
    await tabTo(page, "Crash n1")
    await page.keyboard.press("Enter")
    await playOut(page)
    await tabTo(page, "Restart n1")
  })
})

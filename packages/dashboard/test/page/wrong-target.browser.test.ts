/**
 * Tests, in a real Chromium, that the dashboard changes only what the user means to change, and that a
 * failure is shown where the user can see it. A `FakeServer` plays the end of the sample in `moments.ts`, in
 * which n2 leads five nodes, and n4 has been killed. A _frame_ is the state of all nodes at one moment.
 */
import type { Locator, Page } from "playwright-core"
import { describe, expect, onTestFinished } from "vitest"
import { checkAccessibility, it, laptop, phone } from "../../../../tests/support/Browser.ts"
import type { Frame, NodeFrame } from "../../src/internal/Contract.ts"
import * as FakeServer from "../support/FakeServer.ts"
import * as moments from "../support/moments.ts"

const lastFrame = moments.frames.at(-1)!

/** Starts a server whose store has these keys, each with the value "old". */
const serve = async (keys: ReadonlyArray<string> = ["apples", "pears"], hello = moments.hello) => {
  const writes = keys.map((key, index) => ({ key, value: "old", revision: index + 1 }))
  const server = await FakeServer.start({ hello, notes: moments.notes, frames: [lastFrame], writes })
  onTestFinished(server.close)
  return server
}

/** `lastFrame`, with changes to some nodes. */
const frameWith = (changes: Readonly<Record<string, Partial<NodeFrame>>>): Frame => ({
  ...lastFrame,
  nodes: lastFrame.nodes.map((node) => ({ ...node, ...changes[node.id] }))
})

const button = (page: Page, name: string) => page.getByRole("button", { name, exact: true })
const editorOf = (page: Page, key: string) => page.getByRole("textbox", { name: `Value of ${key}` })
const openKey = (page: Page, key: string) => page.locator(".keys button", { hasText: key }).click()

/**
 * Lets the requests that match `url` end without an answer, but only once the returned function is called.
 */
const failLater = async (page: Page, url: RegExp): Promise<() => void> => {
  const { promise, resolve } = Promise.withResolvers<void>()
  await page.route(url, (route) => promise.then(() => route.abort("aborted")))
  return resolve
}

/** The vertical distance between the middles of two elements, in pixels. */
const distanceBetween = async (one: Locator, other: Locator): Promise<number> => {
  const [a, b] = [(await one.boundingBox())!, (await other.boundingBox())!]
  return Math.abs(a.y + a.height / 2 - b.y - b.height / 2)
}

describe("the editor", () => {
  it("has no key until the user chooses one, and follows a name that is typed without Enter", async ({
    open
  }) => {
    const server = await serve()
    const page = await open(server.url)
    await page.locator(".keys button").first().waitFor()
    expect(await page.locator("textarea").count()).toBe(0)

    await openKey(page, "apples")
    await page.getByRole("searchbox").pressSequentially("plums")
    await page.locator("textarea").fill("new")
    await button(page, "Save").click()
    await page.getByText("Saved.", { exact: true }).waitFor()
    expect(server.changes).toEqual([["PUT", { key: "plums", value: "new", expected: "0" }]])
  })

  it("never stores a part of a long text, whatever the user undoes", async ({ open }) => {
    const server = await serve()
    const page = await open(server.url)
    // More than the 100,000 characters that the editor loads. A browser lays out short words faster.
    const pasted = "long text ".repeat(12_000)
    const editor = editorOf(page, "pears")
    await openKey(page, "pears")
    await editor.fill(pasted)
    await editor.press("x")
    await editor.press("Control+z")
    const shown = await editor.inputValue()
    // The browser decides whether the paste and the letter are one step.
    expect([pasted.length, "old".length]).toContain(shown.length)

    await editor.fill(pasted)
    await button(page, "Save").click()
    await page.getByText("Saved.", { exact: true }).waitFor()
    expect(server.changes).toEqual([["PUT", { key: "pears", value: pasted, expected: "2" }]])

    // The stored value is shown only in part, so an undo must not make a draft of what is shown.
    await editor.press("Control+z")
    await editor.dispatchEvent("input")
    expect(await button(page, "Save").isDisabled()).toBe(true)
  })

  it("asks before a reload drops a draft, but not after the draft was discarded", async ({ open }) => {
    const page = await open((await serve()).url)
    const questions: Array<string> = []
    page.on("dialog", (dialog) => {
      questions.push(dialog.type())
      void dialog.accept()
    })
    await openKey(page, "pears")
    await editorOf(page, "pears").fill("new")
    await button(page, "Discard").click()
    expect(await editorOf(page, "pears").inputValue()).toBe("old")
    await page.reload()
    expect(questions).toEqual([])

    await openKey(page, "pears")
    await editorOf(page, "pears").fill("new")
    await openKey(page, "apples")
    await page.getByText("Open pears Not saved yet.").waitFor()
    await page.reload()
    expect(questions).toEqual(["beforeunload"])
  })
})

describe("the list of keys", () => {
  it("reaches every key with a prefix, in pages", async ({ open }) => {
    const numbered = Array.from({ length: 120 }, (_, index) => `k${100 + index}`)
    const page = await open((await serve([...numbered, "other"])).url)
    const listed = () => page.locator(".keys b").allTextContents()
    await page.getByRole("searchbox").fill("k")
    await page.getByText("1–50 of 120").waitFor()
    await button(page, "Next").click()
    await page.getByText("51–100 of 120").waitFor()
    await button(page, "Next").click()
    await page.getByText("101–120 of 120").waitFor()
    expect(await listed()).toEqual(numbered.slice(100))
    expect(await button(page, "Next").isDisabled()).toBe(true)
    await button(page, "Previous").click()
    await page.getByText("51–100 of 120").waitFor()
    expect(await listed()).toEqual(numbered.slice(50, 100))
    await checkAccessibility(page)

    // A new search begins at its first page.
    await page.getByRole("searchbox").fill("")
    await page.getByText("1–50 of 121").waitFor()
  })

  it("shows keys differently if they differ only in spaces, quotes or invisible characters", async ({
    open
  }) => {
    const page = await open((await serve(["a b", "a  b", "a b ", "a\u00A0b", "a\u200B b", '"a  b"'])).url)
    await page.locator(".keys b").first().waitFor()
    // Unlike the text of the elements, this has the spaces as they are drawn.
    expect(await page.locator(".keys b").allInnerTexts()).toEqual([
      String.raw`"\"a  b\""`,
      '"a  b"',
      "a b",
      '"a b "',
      String.raw`"a\u00a0b"`,
      String.raw`"a\u200b b"`
    ])
  })
})

describe("a destructive button", () => {
  it.for([laptop, phone])(
    "stays in place through problems, an outage and a lost connection, at $width pixels",
    async (viewport, { open }) => {
      const server = await serve()
      const page = await open(server.url, { viewport })
      await openKey(page, "pears")
      await page.getByRole("button", { name: "old", exact: true }).waitFor()
      await page.evaluate(() => document.fonts.ready)
      await page.evaluate(() => scrollTo(0, 0))
      const watched = ["Kill the leader", "Kill n1", "Start n4", "Pause n5"]
      const measure = () => Promise.all(watched.map((name) => button(page, name).boundingBox()))
      const before = await measure()

      server.frame(frameWith({ n1: { problems: ["No connection with n4"], connected: ["n2"] } }))
      await page.getByText("No connection with n4").waitFor()
      expect(await measure()).toEqual(before)

      server.frame(frameWith({ n2: { state: "down" }, n3: { state: "down" } }))
      await page.getByRole("heading", { name: /^Writes have stopped/ }).waitFor()
      expect(await measure()).toEqual(before)

      server.freeze()
      await page.getByText("has stopped responding").waitFor()
      expect(await measure()).toEqual(before)
    }
  )

  it("that has come under a resting pointer needs a second click", async ({ open }) => {
    const server = await serve()
    const page = await open(server.url)
    const click = async () => {
      await page.mouse.down()
      await page.mouse.up()
    }
    // Somebody else starts n4.
    await button(page, "Start n4").hover()
    server.frame(frameWith({ n4: { state: "up", role: "Follower" } }))
    await button(page, "Kill n4").waitFor()

    await click()
    await page.getByText("“Kill n4” has appeared under your pointer.").waitFor()
    expect(server.changes).toEqual([])
    await Promise.all([page.waitForResponse(/faults/), click()])
    expect(server.changes).toEqual([["/faults", { _tag: "Kill", node: "n4" }]])
    expect(await page.getByRole("alert").count()).toBe(0)
  })
})

describe("a failure", () => {
  it("of a fault is shown beside its button, until it is dismissed", async ({ open }) => {
    const page = await open((await serve()).url, { viewport: laptop })
    const fail = await failLater(page, /faults/)
    fail()
    await button(page, "Pause n5").click()
    const notice = page.getByRole("alert").filter({ hasText: "The server did not respond" })
    expect(await distanceBetween(notice, button(page, "Pause n5"))).toBeLessThan(80)
    await button(page, "Dismiss").click()
    await notice.waitFor({ state: "detached" })
  })

  it("of a change of the members is shown even if its dialog was closed", async ({ open }) => {
    const page = await open((await serve()).url)
    const fail = await failLater(page, /membership/)
    // A busy browser runs what waits for the next frame or a timer only after the failure has arrived.
    await page.evaluate(() => {
      const original = window.setTimeout.bind(window)
      const late = (run: () => void, millis = 0) => original(run, millis + 500)
      Object.assign(window, { requestAnimationFrame: late, setTimeout: late })
    })
    for (const name of ["More about n4", "Remove n4", "Remove n4", "Close"]) await button(page, name).click()
    fail()
    await page.locator("dialog[open]").waitFor({ state: "detached" })
    await page.getByRole("alert").getByText("Remove n4: The server did not respond.").waitFor()
    await checkAccessibility(page)
  })

  it("of a Save is shown while another key is open, and again in its own editor", async ({ open }) => {
    const page = await open((await serve()).url)
    const fail = await failLater(page, /kv\//)
    await openKey(page, "pears")
    await editorOf(page, "pears").fill("new")
    await button(page, "Save").click()
    await openKey(page, "apples")
    fail()
    await page.locator(".failure", { hasText: "Open pears Not confirmed" }).waitFor()
    await checkAccessibility(page)

    await button(page, "Open pears").click()
    await button(page, "old").waitFor()
    await page.getByRole("status").getByText("Not confirmed").waitFor()
    expect(await editorOf(page, "pears").inputValue()).toBe("new")
  })
})

describe("a node", () => {
  it("that was removed and is down is not shown as failed, and cannot be started", async ({ open }) => {
    const members = moments.hello.members.map((member) =>
      member.id === "n4" ? { ...member, membership: "none" as const } : member
    )
    const page = await open((await serve([], { ...moments.hello, members })).url)
    await page.locator(".ring .node", { hasText: /n4.*outside/ }).waitFor()
    expect(await page.locator(".node.down, .nodes .gone").count()).toBe(0)
    const row = page.locator(".nodes li", { hasText: "n4" })
    expect(await row.innerText()).toContain("is not a member")
    expect(await row.innerText()).not.toMatch(/down|behind|Start/)
    expect(await row.locator(".bad").count()).toBe(0)
  })

  it.for<readonly [string, Frame]>([
    ["its link to the leader is cut", { ...lastFrame, cut: [["n2", "n1"]] }],
    ["it has no connection to the leader", frameWith({ n1: { connected: ["n3"] } })],
    ["it knows no leader", frameWith({ n1: { leader: null } })]
  ])("cannot be asked to lead if %s", async ([, frame], { open }) => {
    const server = await serve()
    const page = await open(server.url)
    await button(page, "More about n1").click()
    expect(await button(page, "Let n1 lead").isEnabled()).toBe(true)
    server.frame(frame)
    await page.getByRole("button", { name: "Let n1 lead", disabled: true }).waitFor()
  })
})

/**
 * Tests, in a real Chromium, how the dashboard's editor saves, deletes and restores the value of a key, even
 * if an answer is lost or another client writes the same key. A fake server plays a story from `Stories.ts`,
 * in which by default "stock/pears" has the value "96". It records the page's writes in `changes`.
 *
 * `waitFor` is an assertion too, because it fails if its element does not appear.
 */
import type { Page } from "playwright-core"
import { afterAll, assert, describe } from "vitest"
import { it } from "../../../../tests/support/Browser.ts"
import type * as FakeServer from "../support/FakeServer.ts"
import {
  awaitAnimationFrame,
  closeServers,
  editorOf,
  frameWithNewCommit,
  holdRequests,
  loseNextWrite,
  openKey,
  outageFrame,
  press,
  serve,
  versionButton
} from "../support/Stories.ts"

afterAll(closeServers)

describe("a Save that has taken effect, but whose answer was lost,", () => {
  /** Saves "90" in this way. No leader is known afterwards, so the page does not read the key by itself. */
  const saveWithoutAnswer = async (server: FakeServer.FakeServer, page: Page) => {
    await openKey(page, "stock/pears")
    await editorOf(page, "stock/pears").fill("90")
    server.frame(outageFrame)
    await page.getByText("No leader is known.").waitFor()
    await loseNextWrite(page, { isApplied: true })
    await press(page, "Save")
    await page.getByText("The change may have been made.").waitFor()
  }

  it("is shown as saved once the page has read the key", async ({ open }) => {
    const server = await serve()
    const page = await open(server.url)
    await saveWithoutAnswer(server, page)
    server.frame(frameWithNewCommit)
    await page.getByText("Saved.", { exact: true }).waitFor()
    assert.isTrue(await page.getByRole("button", { name: "Save" }).isDisabled())
  })

  it("is not blamed on someone else when the user saves the same value again", async ({ open }) => {
    const server = await serve()
    const page = await open(server.url)
    await saveWithoutAnswer(server, page)
    await press(page, "Save")
    await page.getByText("Saved.", { exact: true }).waitFor()
  })

  it("is named as the reason why the Save of another value is refused at first", async ({ open }) => {
    const server = await serve()
    const page = await open(server.url)
    await saveWithoutAnswer(server, page)
    await editorOf(page, "stock/pears").fill("91")
    await press(page, "Save")
    await page.getByText("Your earlier change took effect after all").waitFor()
    await press(page, "Save")
    await versionButton(page, "91").waitFor()
  })
})

describe("a value", () => {
  it.for([
    ["Save", "Saved."],
    ["Delete", "Deleted."]
  ] as const)(
    "keeps the focus on %s, and loses the note of success when another client writes it",
    async ([button, success], { open }) => {
      const server = await serve()
      const page = await open(server.url)
      await openKey(page, "stock/pears")
      await editorOf(page, "stock/pears").fill("90")
      await press(page, button)
      await page.getByText(success).waitFor()
      // A browser takes the focus from a disabled button when it draws the next frame.
      await awaitAnimationFrame(page)
      await awaitAnimationFrame(page)
      assert.deepStrictEqual(await page.locator(":focus").allTextContents(), [button])

      await fetch(`${server.url}kv/"stock/pears"`, { method: "PUT", body: "95" })
      server.frame(frameWithNewCommit)
      await versionButton(page, "95").waitFor()
      assert.strictEqual(await page.getByText(success).count(), 0)
    }
  )

  it("keeps its mixed line endings when the user types into it", async ({ open }) => {
    const server = await serve({ writes: [{ key: "text", value: "a\r\nb\nc", revision: 7 }] })
    const page = await open(server.url)
    await openKey(page, "text")
    await versionButton(page, "a↵b↵c").waitFor()
    await editorOf(page, "text").press("Control+Home")
    await page.keyboard.type("xy")
    await press(page, "Save")
    await page.getByText("Saved.", { exact: true }).waitFor()
    assert.deepStrictEqual(server.changes, [["PUT", { key: "text", value: "xya\r\nb\nc", expected: "7" }]])
  })

  it("that another client has changed is shown first, and overwritten by a second Save", async ({ open }) => {
    const server = await serve()
    const page = await open(server.url)
    await openKey(page, "stock/pears")
    const editor = editorOf(page, "stock/pears")
    await editor.fill("90")
    // Another client writes the key while the user edits it.
    await fetch(`${server.url}kv/"stock/pears"`, { method: "PUT", body: "95" })

    await page.getByRole("button", { name: "Save" }).click()
    await page.getByText("The value became “95”").waitFor()

    await page.getByRole("button", { name: "Save" }).click()
    await page.getByText("Saved.").waitFor()
    assert.strictEqual(await editor.inputValue(), "90")
  })

  it("that is typed while a save is in progress is kept, and can be saved next", async ({ open }) => {
    const server = await serve()
    const page = await open(server.url)
    const release = await holdRequests(page, /kv\//)
    await openKey(page, "stock/pears")
    const editor = editorOf(page, "stock/pears")
    const save = page.getByRole("button", { name: "Save" })

    // The user types 98 while the request that saves 97 is held back.
    await editor.fill("97")
    await save.click()
    await editor.fill("98")
    assert.isTrue(await save.isDisabled())

    // The first save completes, and leaves the editor alone.
    release()
    await versionButton(page, "97").waitFor()
    assert.strictEqual(await editor.inputValue(), "98")

    await save.click()
    await page.getByText("Saved.").waitFor()
    await versionButton(page, "98").waitFor()
  })

  it("that is not saved yet is kept while other keys are opened", async ({ open }) => {
    const page = await open((await serve()).url)
    const editor = editorOf(page, "stock/pears")
    await openKey(page, "stock/pears")
    await editor.fill("90")

    // The user clicks the same key again.
    await openKey(page, "stock/pears")
    assert.strictEqual(await editor.inputValue(), "90")

    // The user opens another key, and comes back.
    await openKey(page, "stock/plums")
    await editorOf(page, "stock/plums").waitFor()
    await openKey(page, "stock/pears")
    await page.getByText("Not saved yet.").waitFor()
    assert.strictEqual(await editor.inputValue(), "90")

    // Choosing the stored version discards the edit, so there is nothing left to save.
    await versionButton(page, "96").click()
    assert.isTrue(await page.getByRole("button", { name: "Save" }).isDisabled())
  })

  it("is not downloaded again after a commit that has not changed it", async ({ open }) => {
    const server = await serve()
    const page = await open(server.url)
    await openKey(page, "stock/pears")
    await versionButton(page, "96").waitFor()

    // After a commit, the page first asks only for the key's revision, with `keysOnly`. Count its other
    // reads.
    let valueReads = 0
    page.on("request", (request) => {
      const query = new URL(request.url()).searchParams
      if (query.get("prefix") === "stock/pears" && !query.has("keysOnly")) valueReads += 1
    })
    const revisionResponse = page.waitForResponse(/keysOnly/)
    server.frame(frameWithNewCommit)
    await (await revisionResponse).finished()
    await awaitAnimationFrame(page)
    assert.strictEqual(valueReads, 0)
  })

  it("that another client has deleted stays listed, even if the change history is empty", async ({
    open
  }) => {
    const server = await serve()
    const page = await open(server.url)
    // The deletion below gets the revision after the last of `sampleWrites` in `Stories.ts`.
    const emptyHistory = { revision: 1_147_001, changes: [] }
    await page.route(/history/, (route) => route.fulfill({ json: emptyHistory }))
    await openKey(page, "stock/pears")
    await versionButton(page, "96").waitFor()

    await fetch(`${server.url}kv/"stock/pears"`, { method: "DELETE" })
    server.frame(frameWithNewCommit)
    await page.getByText("deleted", { exact: true }).waitFor()
    await versionButton(page, "96").waitFor()
  })

  it("that is binary cannot be edited, but an earlier version can be restored with the same bytes", async ({
    open
  }) => {
    // The values are the first bytes of a JPEG and of a PNG.
    const key = "photo"
    const writes = [
      { key, value: undefined, base64: "/9j/", revision: 7 },
      { key, value: undefined, base64: "iVBO", revision: 9 }
    ]
    const server = await serve({ writes })
    const page = await open(server.url)
    const editor = editorOf(page, "photo")
    await openKey(page, key)
    await page.getByRole("button", { name: "/9j/ (base64)" }).click()
    assert.isFalse(await editor.isEditable())
    await page.getByRole("button", { name: "Save" }).click()
    await page.getByText("Saved.").waitFor()
    // `expected` is the revision that the key must have for the write to succeed.
    assert.deepStrictEqual(server.changes, [["PUT", { key, base64: "/9j/", expected: "9" }]])
  })

  it("that has not arrived yet cannot be overwritten", async ({ open }) => {
    const server = await serve()
    const page = await open(server.url)
    const release = await holdRequests(page, /prefix=stock%2Fpears/)
    await openKey(page, "stock/pears")
    await page.getByText("Not read yet").waitFor()
    assert.isTrue(await page.getByRole("button", { name: "Save" }).isDisabled())
    assert.isTrue(await editorOf(page, "stock/pears").isDisabled())
    release()
    await versionButton(page, "96").waitFor()
    assert.isTrue(await editorOf(page, "stock/pears").isEditable())
  })

  it("keeps its lease when it is changed, and when it is deleted and brought back", async ({ open }) => {
    const key = "workers/7"
    const lease = "7e0000000000000c"
    const server = await serve({ writes: [{ key, value: "idle", lease, revision: 13 }] })
    const page = await open(server.url)

    // Change the value, delete the key, and then restore its first value.
    await openKey(page, key)
    await editorOf(page, key).fill("busy")
    await page.getByRole("button", { name: "Save" }).click()
    await page.getByText("Saved.").waitFor()
    await page.getByRole("button", { name: "Delete" }).click()
    await page.getByText("Deleted.").waitFor()
    await versionButton(page, "idle").click()
    await page.getByRole("button", { name: "Save" }).click()
    await page.getByText("Saved.").waitFor()

    // `expected` is the revision that the key must have, or "0" if it must not exist.
    assert.deepStrictEqual(server.changes, [
      ["PUT", { key, value: "busy", lease, expected: "13" }],
      ["DELETE", { key, expected: "14" }],
      ["PUT", { key, value: "idle", lease, expected: "0" }]
    ])
  })

  it("that was deleted can be brought back by choosing its last version and saving it", async ({ open }) => {
    const page = await open((await serve()).url)
    await openKey(page, "stock/pears")
    await versionButton(page, "96").waitFor()
    await page.getByRole("button", { name: "Delete" }).click()
    await page.getByText("Deleted.").waitFor()
    await versionButton(page, "96").click()
    await page.getByRole("button", { name: "Save" }).click()
    await page.getByText("Saved.").waitFor()
    assert.strictEqual(await editorOf(page, "stock/pears").inputValue(), "96")
  })
})

/**
 * Tests the React pages of the guides "Live pages" and "Lists and search", each with two users at once.
 *
 * Vite builds the guides' components from docs/snippets, and a real Chromium shows them. The web server runs
 * in the test's process, with the guide's state machine from `layerMemory`.
 */
import { Caller } from "@effect-raft/core"
import { MachineWeb, StaticFiles, WebServer } from "@effect-raft/web"
import { Effect, Layer, ManagedRuntime } from "effect"
import { HttpRouter, HttpServer } from "effect/http"
import { mkdtempSync, rmSync, writeFileSync } from "node:fs"
import { tmpdir } from "node:os"
import { join, resolve } from "node:path"
import type { Page } from "playwright-core"
import { build } from "vite"
import { expect, onTestFinished } from "vitest"
import { Chat } from "../../docs/snippets/chat/Chat.ts"
import { contract as chatContract } from "../../docs/snippets/chat/contract.ts"
import { contract as shopContract } from "../../docs/snippets/web/contract.ts"
import { SeatShop } from "../../docs/snippets/web/SeatShop.ts"
import * as Chromium from "../../tools/vitest/Chromium.ts"
import { it } from "../support/Browser.ts"

/**
 * Builds a page that renders React components from a folder of docs/snippets, and returns the layer that
 * serves it. `components` maps each component's name to its props. The component `X` must be in `X.tsx`.
 */
const buildPage = async (folder: string, components: Readonly<Record<string, object>>) => {
  const outDir = mkdtempSync(join(tmpdir(), "effect-raft-page-"))
  onTestFinished(() => rmSync(outDir, { recursive: true }))
  const root = resolve(import.meta.dirname, "../../docs/snippets", folder)

  // The snippets have no entry module, so generate one, which a Vite plugin provides under this path.
  const input = join(root, "main.js")
  const children = Object.entries(components).map(
    ([name, props]) => `createElement(${name}, ${JSON.stringify(props)})`
  )
  const code = [
    'import { createElement } from "react"',
    'import { createRoot } from "react-dom/client"',
    ...Object.keys(components).map((name) => `import { ${name} } from "./${name}.tsx"`),
    `createRoot(document.querySelector("main")).render(createElement("div", null, ${children.join()}))`
  ].join("\n")
  const entryPlugin = {
    name: "main",
    resolveId: (id: string) => (id === input ? id : undefined),
    load: (id: string) => (id === input ? code : undefined)
  }

  await build({
    root,
    configFile: false,
    logLevel: "silent",
    plugins: [entryPlugin],
    define: { "process.env.NODE_ENV": '"production"' },
    oxc: { jsx: { development: false } },
    build: { outDir, rolldownOptions: { input, output: { entryFileNames: "main.js" } } }
  })
  // The empty icon keeps the browser from requesting /favicon.ico, whose 404 would fail the test.
  const html = '<link rel="icon" href="data:,"><main></main><script type="module" src="/main.js"></script>'
  writeFileSync(join(outDir, "index.html"), html)
  return StaticFiles.layer({ root: outDir })
}

/** A web server on a free port, which stops without waiting for a proxy to notice. */
const Server = WebServer.layer({ port: 0, drainDelay: 0 })
const quiet = { disableLogger: true, disableListenLog: true }
const findUrl = HttpServer.HttpServer.useSync(({ address }) => HttpServer.formatAddress(address))

/** Like `expect`, but calls `read` again and again, until the assertion holds or the time is up. */
const poll = <A>(read: () => Promise<A>) => expect.poll(read, { timeout: Chromium.timeoutMillis })

it("when one visitor holds a seat, its button becomes disabled on both visitors' pages", async ({ open }) => {
  const routes = MachineWeb.layer("shop", shopContract, SeatShop, {
    caller: () => Effect.succeed(Caller.web(null))
  })
  const runtime = ManagedRuntime.make(
    HttpRouter.serve(Layer.merge(routes, await buildPage("web", { Page: {} })), quiet).pipe(
      Layer.provideMerge([Server, SeatShop.layerMemory])
    )
  )
  const url = await runtime.runPromise(findUrl)
  const pages = [await open(url), await open(url)]
  onTestFinished(() => Promise.all(pages.map((page) => page.close())).then(() => runtime.dispose()))

  await pages[0]!.getByRole("button", { name: "A1" }).click()
  await pages[0]!.getByText("A1 is yours.").waitFor()
  for (const page of pages)
    await poll(() => page.getByRole("button", { disabled: true }).allTextContents()).toEqual(["A1"])
})

/**
 * From now on, records the texts of all elements that match `selector` whenever the page adds or removes a
 * DOM node. Returns a function that fetches the recording, which has one array of texts for each change.
 */
const startRecording = async (page: Page, selector: string) => {
  // This callback runs in the browser, so it cannot see the test's variables.
  const handle = await page.evaluateHandle((selectorInPage) => {
    const recording: Array<Array<string>> = []
    const recordTexts = () => {
      recording.push(Array.from(document.querySelectorAll(selectorInPage), ({ textContent }) => textContent))
    }
    new MutationObserver(recordTexts).observe(document.body, { childList: true, subtree: true })
    return recording
  }, selector)
  return () => handle.jsonValue()
}

/** How many messages the chat loads at a time, as set in docs/snippets/chat/atoms.ts. */
const pageSize = 30

it("two users write, delete, load older messages and search, and no row is ever lost or doubled", async ({
  open
}) => {
  const routes = MachineWeb.layer("chat", chatContract, Chat, {
    // The token stands for a verified login.
    caller: ({ headers }) =>
      Effect.succeed(Caller.web(headers["authorization"]?.replace("Bearer ", "") ?? null))
  })
  const files = await buildPage("chat", { Search: {}, Channel: { channel: "general" } })
  const runtime = ManagedRuntime.make(
    HttpRouter.serve(Layer.merge(routes, files), quiet).pipe(Layer.provideMerge([Server, Chat.layerMemory]))
  )
  const url = await runtime.runPromise(findUrl)

  // Bob has already written 70 messages, which fill two pages and part of a third. The chat shows the newest
  // message first, and that is "earlier 0".
  const earlier = Array.from({ length: 70 }, (_, at) => `earlier ${at}`)
  const sendAsBob = (text: string) =>
    Effect.provideService(
      Chat.use((chat) => chat.Send({ channel: "general", text })),
      Caller.Current,
      Caller.web("bob")
    )
  await runtime.runPromise(Effect.forEach(earlier.toReversed(), sendAsBob))

  // Ann and Bob open the chat, and see the first page of messages. The chat reads its token from
  // localStorage.
  const openAs = (user: string) => {
    const localStorage = [{ name: "token", value: user }]
    return open(url, { storageState: { cookies: [], origins: [{ origin: url, localStorage }] } })
  }
  const ann = await openAs("ann")
  const bob = await openAs("bob")
  onTestFinished(() => Promise.all([ann.close(), bob.close()]).then(() => runtime.dispose()))
  const expectRows = (page: Page) => poll(() => page.locator("ul li").allTextContents())
  const say = async (page: Page, text: string) => {
    await page.getByLabel("Message").fill(text)
    await page.getByLabel("Message").press("Enter")
  }
  const earlierRows = earlier.map((text) => `bob: ${text}`)
  const firstPageRows = earlierRows.slice(0, pageSize)
  for (const page of [ann, bob]) await expectRows(page).toEqual(firstPageRows)
  const fetchAnnsLists = await startRecording(ann, "ul li")

  // A new message appears at the top, and pushes no row out at the bottom.
  await say(bob, "hello world")
  await expectRows(ann).toEqual(["bob: hello world", ...firstPageRows])

  // Ann loads her second page while Bob writes. Then he deletes the message at which her first page ends.
  await Promise.all([ann.getByText("Older messages").click(), say(bob, "help yourself")])
  const deletedRow = firstPageRows.at(-1)!
  await bob.locator("li", { hasText: deletedRow }).getByText("Delete").click()
  await say(ann, "hi")
  const newRows = ["ann: hi", "bob: help yourself", "bob: hello world"]
  const withoutDeleted = (rows: ReadonlyArray<string>) => rows.filter((row) => row !== deletedRow)
  /** The list that a user should now see who has loaded this many pages. */
  const rowsOfPages = (count: number) => [
    ...newRows,
    ...withoutDeleted(earlierRows.slice(0, count * pageSize))
  ]
  await expectRows(ann).toEqual(rowsOfPages(2))

  // Ann loads the last page, and the button disappears. Bob still has only his first page.
  await ann.getByText("Older messages").click()
  await expectRows(ann).toEqual(rowsOfPages(3))
  expect(await ann.getByText("Older messages").count()).toBe(0)
  await expectRows(bob).toEqual(rowsOfPages(1))

  // Check every list that Ann has seen on the way. Until the server confirmed her message, her page showed it
  // as a draft, with the author "you".
  const annsLists = await fetchAnnsLists()
  expect(annsLists.filter((rows) => rows[0] === "you: hi")).not.toHaveLength(0)
  const keptRows = withoutDeleted(earlierRows)
  let previousCount = withoutDeleted(firstPageRows).length
  for (const rows of annsLists) {
    // Apart from the deleted one, the earlier messages never became fewer, and had no gap and no duplicate.
    const shown = withoutDeleted(rows).filter((row) => row.includes("earlier"))
    expect(shown.length).toBeGreaterThanOrEqual(previousCount)
    expect(shown).toEqual(keptRows.slice(0, shown.length))
    previousCount = shown.length
    // The draft and the confirmed message were never shown together.
    expect(rows.filter((row) => row.endsWith(": hi")).length).toBeLessThan(2)
  }

  // Ann's page removes a message as soon as she deletes it. But she may not delete Bob's, so it comes back.
  await ann.locator("li", { hasText: "hello world" }).getByText("Delete").click()
  await expectRows(ann).toEqual(rowsOfPages(3))

  // Ann searches for the words that begin with "h".
  const expectResults = () => poll(async () => (await ann.locator("ol li").allTextContents()).toSorted())
  await ann.getByLabel("Search").fill("h")
  await expectResults().toEqual(["hello world", "help yourself", "hi"])

  // She types on, and ends with a quotation mark, which must not break the syntax of the full-text query. The
  // previous results stay until the next ones arrive, so "hello world" never disappears.
  const fetchResultLists = await startRecording(ann, "ol")
  await ann.getByLabel("Search").pressSequentially('ello"')
  await expectResults().toEqual(["hello world"])
  const resultLists = await fetchResultLists()
  expect(resultLists.filter(([listText]) => !listText?.includes("hello world"))).toEqual([])
})

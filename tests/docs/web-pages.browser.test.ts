/** The pages of the guides "Live pages" and "Lists and search", each with two users. */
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
 * Builds a page that renders components of a guide, each from the file of its name. Returns the layer that
 * serves it.
 */
const buildPage = async (snippets: string, components: Readonly<Record<string, object>>) => {
  const outDir = mkdtempSync(join(tmpdir(), "effect-raft-page-"))
  onTestFinished(() => rmSync(outDir, { recursive: true }))
  const root = resolve(import.meta.dirname, "../../docs/snippets", snippets)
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
  const main = {
    name: "main",
    resolveId: (id: string) => (id === input ? id : undefined),
    load: (id: string) => (id === input ? code : undefined)
  }
  await build({
    root,
    configFile: false,
    logLevel: "silent",
    plugins: [main],
    define: { "process.env.NODE_ENV": '"production"' },
    oxc: { jsx: { development: false } },
    build: { outDir, rolldownOptions: { input, output: { entryFileNames: "main.js" } } }
  })
  const html = '<link rel="icon" href="data:,"><main></main><script type="module" src="/main.js"></script>'
  writeFileSync(join(outDir, "index.html"), html)
  return StaticFiles.layer({ root: outDir })
}

const Server = WebServer.layer({ port: 0, drainDelay: 0 })
const quiet = { disableLogger: true, disableListenLog: true }
const findUrl = HttpServer.HttpServer.useSync(({ address }) => HttpServer.formatAddress(address))
const poll = <A>(read: () => Promise<A>) => expect.poll(read, { timeout: Chromium.timeoutMillis })

it("a seat that one visitor holds is taken for the other", async ({ open }) => {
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

/** Records the texts of the elements after each change of the page. */
const record = async (page: Page, selector: string) => {
  const seen = await page.evaluateHandle((all) => {
    const texts: Array<Array<string>> = []
    const read = () =>
      texts.push(Array.from(document.querySelectorAll(all), ({ textContent }) => textContent))
    new MutationObserver(read).observe(document.body, { childList: true, subtree: true })
    return texts
  }, selector)
  return () => seen.jsonValue()
}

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
  const earlier = Array.from({ length: 70 }, (_, at) => `earlier ${at}`)
  const sendAsBob = (text: string) =>
    Effect.provideService(
      Chat.use((chat) => chat.Send({ channel: "general", text })),
      Caller.Current,
      Caller.web("bob")
    )
  await runtime.runPromise(Effect.forEach(earlier.toReversed(), sendAsBob))

  const logIn = (value: string) =>
    open(url, {
      storageState: { cookies: [], origins: [{ origin: url, localStorage: [{ name: "token", value }] }] }
    })
  const [ann, bob] = [await logIn("ann"), await logIn("bob")]
  onTestFinished(() => Promise.all([ann.close(), bob.close()]).then(() => runtime.dispose()))
  const listRows = (page: Page) => poll(() => page.locator("ul li").allTextContents())
  const say = async (page: Page, text: string) => {
    await page.getByLabel("Message").fill(text)
    await page.getByLabel("Message").press("Enter")
  }
  const old = earlier.map((text) => `bob: ${text}`)
  for (const page of [ann, bob]) await listRows(page).toEqual(old.slice(0, 30))
  const readHistory = await record(ann, "ul li")

  await say(bob, "hello world")
  await listRows(ann).toEqual(["bob: hello world", ...old.slice(0, 30)])
  await Promise.all([ann.getByText("Older messages").click(), say(bob, "help yourself")])
  // Ann's first page ends at this message.
  await bob.locator("li", { hasText: "earlier 29" }).getByText("Delete").click()
  await say(ann, "hi")
  const all = ["ann: hi", "bob: help yourself", "bob: hello world", ...old.toSpliced(29, 1)]
  await listRows(ann).toEqual(all.slice(0, 62))
  await ann.getByText("Older messages").click()
  await listRows(ann).toEqual(all)
  expect(await ann.getByText("Older messages").count()).toBe(0)
  await listRows(bob).toEqual(all.slice(0, 32))

  const history = await readHistory()
  expect(history.filter((rows) => rows[0] === "you: hi")).not.toHaveLength(0)
  let loaded = 29
  for (const rows of history) {
    const shown = rows.filter((row) => row.includes("earlier") && row !== old[29])
    expect(shown).toEqual(all.slice(3, 3 + (loaded = Math.max(loaded, shown.length))))
    expect(rows.filter((row) => row.endsWith(": hi")).length).toBeLessThan(2)
  }

  // Ann may not delete Bob's message, so it comes back.
  await ann.locator("li", { hasText: "hello world" }).getByText("Delete").click()
  await listRows(ann).toEqual(all)

  const listFound = () => poll(async () => (await ann.locator("ol li").allTextContents()).toSorted())
  await ann.getByLabel("Search").fill("h")
  await listFound().toEqual(["hello world", "help yourself", "hi"])
  const readResults = await record(ann, "ol")
  await ann.getByLabel("Search").pressSequentially('ello"')
  await listFound().toEqual(["hello world"])
  expect((await readResults()).filter(([text]) => !text?.includes("hello world"))).toEqual([])
})

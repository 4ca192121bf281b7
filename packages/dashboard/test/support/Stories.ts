/**
 * Fixtures for the tests of the built dashboard page in a real Chromium: the servers, the frames that they
 * send, and the user's actions. There is no cluster: a `FakeServer` sends the events of a _story_, has a
 * small key-value store, and records in `changes` the writes that the page requests.
 *
 * A story has a _hello_ (the cluster, and what the user may do), _notes_ (events such as elections), _frames_
 * (the state of all nodes at one moment), and the writes that fill the store. The default story is the sample
 * in `moments.ts`. At its end, n2 leads five nodes, of which n4 has been killed.
 */
import type { Page } from "playwright-core"
import type { Frame } from "../../src/internal/Contract.ts"
import * as FakeServer from "./FakeServer.ts"
import * as moments from "./moments.ts"

/**
 * The default content of the store, as key, value and revision (the log index of the write). The high
 * revisions lie near the end of the sample's log. Most tests edit "stock/pears", whose only value is "96".
 */
const sampleWrites = [
  ["config/checkout", '{ "tax": 0.19 }', 12],
  ["config/shipping", '{ "free": 50 }', 40],
  ["stock/apples", "500", 1_046_000],
  ["stock/apples", "421", 1_050_000],
  ["cart/8812", "3 items", 1_120_000],
  ["cart/8813", "1 item", 1_140_100],
  ["stock/plums", "0", 1_145_100],
  ["stock/apples", "415", 1_131_000],
  ["stock/apples", "413", 1_142_000],
  ["stock/pears", "96", 1_146_000],
  ["stock/apples", "412", 1_147_000]
] as const

const defaultStory: FakeServer.Story = {
  ...moments,
  // The page draws each frame, so all of them would keep it busy and moving for seconds. Only the screenshots
  // need them.
  frames: moments.frames.slice(-1),
  writes: sampleWrites.map(([key, value, revision]) => ({ key, value, revision }))
}

const servers: Array<FakeServer.FakeServer> = []

/** Closes the servers that `serve` has started. Each test file passes it to `afterAll`. */
export const closeServers = async (): Promise<void> => {
  for (const server of servers.splice(0)) await server.close()
}

/** Starts a server for the default story with these changes. It runs until `closeServers` is called. */
export const serve = async (changes: Partial<FakeServer.Story> = {}): Promise<FakeServer.FakeServer> => {
  const server = await FakeServer.start({ ...defaultStory, ...changes })
  servers.push(server)
  return server
}

/** Holds back the page's requests that match `url`, until the returned function is called. */
export const holdRequests = async (page: Page, url: RegExp): Promise<() => void> => {
  const { promise, resolve } = Promise.withResolvers<void>()
  await page.route(url, async (route) => {
    await promise
    await route.continue()
  })
  return resolve
}

/**
 * Makes the page's next write of a key end without an answer. If `isApplied`, the server has received it.
 */
export const loseNextWrite = (page: Page, { isApplied }: { readonly isApplied: boolean }) =>
  page.route(
    /kv\//,
    async (route) => {
      if (isApplied) await route.fetch()
      await route.abort("aborted")
    },
    { times: 1 }
  )

/** Clicks the button with exactly this name. */
export const press = (page: Page, name: string) => page.getByRole("button", { name, exact: true }).click()

/** Clicks a key in the list of keys, which opens it in the editor. */
export const openKey = (page: Page, key: string) =>
  page.getByRole("button", { name: new RegExp(`^${key}`) }).click()

/** The editor's text box for the value of a key. */
export const editorOf = (page: Page, key: string) => page.getByRole("textbox", { name: `Value of ${key}` })

/**
 * The button for one of the open key's versions, by its value. It appears once the page has read that
 * version, and a click puts the value into the editor.
 */
export const versionButton = (page: Page, value: string) =>
  page.getByRole("button", { name: value, exact: true })

/** Waits for the browser's next animation frame, so that the page can react to what has just arrived. */
export const awaitAnimationFrame = (page: Page) => page.evaluate(() => new Promise(requestAnimationFrame))

export const lastFrame = moments.frames.at(-1)!

/** Follows `lastFrame`, with one more committed entry. A new commit makes the page read the keys again. */
export const frameWithNewCommit = {
  ...lastFrame,
  atMillis: lastFrame.atMillis + 500,
  nodes: lastFrame.nodes.map((node) => ({ ...node, commit: node.commit + 1 }))
}

/** Follows `lastFrame`. No node has a leader any more. */
export const outageFrame: Frame = {
  ...lastFrame,
  atMillis: lastFrame.atMillis + 200,
  nodes: lastFrame.nodes.map((node) => ({ ...node, role: "PreCandidate", leader: null }))
}

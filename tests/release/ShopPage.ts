/** The page of `effect-raft init` in a browser, and what its build may contain. */
import { expect } from "@effect/vitest"
import * as NodeFs from "node:fs"
import { gzipSync } from "node:zlib"
import type { Page } from "playwright-core"

/** A seat as a customer sees it, for example "A1, your hold". */
export const seat = (page: Page, label: string) => page.locator(`button[aria-label="${label}"]`)

/** Waits for the server's reply. A command that was applied twice would reply "Sorry". */
const expectReply = async (page: Page, name: string, text: string) =>
  expect(await page.getByText(new RegExp(`${text}|Sorry, ${name}`)).innerText()).toBe(text)

export const checkOut = async (page: Page, name: string) => {
  await page.locator("#buy").click()
  await expectReply(page, name, `You have ordered ${name}.`)
}

export const hold = async (page: Page, name: string) => {
  await seat(page, `${name}, free`).click()
  await expectReply(page, name, `${name} is yours for ten minutes.`)
}

export const buy = async (page: Page, name: string) => {
  await hold(page, name)
  await checkOut(page, name)
}

/**
 * Records every change of a seat. The returned function lists those that went backwards, as from "held" to
 * "free".
 */
export const watchFlicker = async (page: Page) => {
  const changes = await page.locator("#hall").evaluateHandle((hall) => {
    const seen: Array<{ seat: string; from: string; to: string }> = []
    new MutationObserver((records) => {
      for (const { oldValue, target } of records)
        seen.push({ seat: target.textContent!, from: oldValue!, to: (target as Element).className })
    }).observe(hall, { subtree: true, attributeFilter: ["class"], attributeOldValue: true })
    return seen
  })
  const looks = ["free", "mine", "held", "bought", "sold"]
  return async () => {
    const seen = await changes.jsonValue()
    expect(seen).not.toEqual([])
    return seen.filter(({ from, to }) => looks.indexOf(to) <= looks.indexOf(from))
  }
}

/**
 * Compares the seats with the orders in every frame and after every change of the page. The returned function
 * lists what has disagreed: the seat of an order must be a ticket, and an order that the page has confirmed
 * must be listed.
 */
export const watchOrders = async (page: Page) => {
  const watched = await page.evaluateHandle(() => {
    const seen = { framesWithOrders: 0, conflicts: [] as Array<string> }
    const check = () => {
      const ordered = Array.from(
        document.querySelectorAll(".ticket"),
        ({ textContent }) => /seat (\w+)/.exec(textContent)![1]!
      )
      for (const name of ordered) {
        const label = document.querySelector(`#hall [aria-label^="${name},"]`)!.ariaLabel!
        if (!label.endsWith("your ticket")) seen.conflicts.push(`${label} beside its order`)
      }
      for (const [, name] of document.body.textContent.matchAll(/You have ordered (\w+)/g))
        if (!ordered.includes(name!)) seen.conflicts.push(`${name} is confirmed without an order`)
      return ordered.length > 0
    }
    const onFrame = () => {
      if (check()) seen.framesWithOrders++
      requestAnimationFrame(onFrame)
    }
    onFrame()
    new MutationObserver(check).observe(document.body, {
      subtree: true,
      childList: true,
      attributes: true,
      characterData: true
    })
    return seen
  })
  return async () => {
    await page.waitForFunction((seen) => seen.framesWithOrders > 0, watched)
    return [...new Set((await watched.jsonValue()).conflicts)]
  }
}

/**
 * Closes the page's socket in place of the first reply to each command. Returns the idempotency keys of those
 * commands.
 */
export const loseReplies = async (page: Page) => {
  const lost = new Set<string>()
  type Message = { id?: unknown; requestId?: unknown; payload?: { key?: string } }
  const parse = (frame: string | Buffer) => [JSON.parse(String(frame)) as Message | Array<Message>].flat()
  await page.routeWebSocket(/\/shop$/, (client) => {
    const server = client.connectToServer()
    const keys = new Map<unknown, string>()
    client.onMessage((frame) => {
      for (const { id, payload } of parse(frame)) if (payload?.key !== undefined) keys.set(id, payload.key)
      server.send(frame)
    })
    server.onMessage((frame) => {
      const key = keys.get(parse(frame)[0]?.requestId)
      if (key === undefined || lost.has(key)) return client.send(frame)
      lost.add(key)
      return Promise.all([client.close({ code: 4000 }), server.close()])
    })
  })
  await page.reload()
  return lost
}

/** Checks that the page's scripts have no SQL and no module of the node, and describes their size. */
export const checkBundle = (assets: string) => {
  const read = (name: string) => NodeFs.readFileSync(`${assets}/${name}`, "utf8")
  const scripts = NodeFs.globSync("*.js", { cwd: assets })
  expect(scripts.filter((name) => /SELECT |INSERT INTO|CREATE TABLE/.test(read(name)))).toEqual([])
  const modules = NodeFs.globSync("*.js.map", { cwd: assets }).flatMap(
    (name) => (JSON.parse(read(name)) as { sources: Array<string> }).sources
  )
  const allowed = [
    // They check the options of the atoms.
    /core\/dist\/(RaftConfig|internal\/util\/Option(Errors|Schema))\.js$/,
    /node_modules\/(effect|@effect\/atom-react|react|react-dom|scheduler)\//,
    /@effect-raft\/core\/\w+\/(Contract|internal\/machines\/model\/CronsKey)\./,
    /@effect-raft\/web\/\w+\/(ApiError|MachineAtoms|internal\/(Fragments|Patches|Rpcs|Tokens|page\/\w+))\./,
    /\.\.\/(page\/|src\/contract\.ts)/
  ]
  expect(modules.join()).toContain("MachineAtoms")
  expect(modules.filter((module) => !allowed.some((pattern) => pattern.test(module)))).toEqual([])
  const size = (names: Array<string>) =>
    `${(names.reduce((sum, name) => sum + gzipSync(read(name)).length, 0) / 1000).toFixed(1)} kB`
  return `${size(scripts)} with gzip; ${size(scripts.filter((name) => !name.startsWith("react-")))} without React`
}

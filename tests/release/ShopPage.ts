/**
 * Helpers that use and observe the page of the shop, the application that `effect-raft init` creates, in a
 * real browser. `packed.e2e.test.ts` and `shop-page.e2e.test.ts` use them.
 *
 * The page shows a hall of seats with names such as "A1". A customer first _holds_ a free seat, and then
 * checks out, which turns the hold into an order. The page updates optimistically, and most of these helpers
 * look for what could go wrong with that.
 */
import { expect } from "@effect/vitest"
import * as NodeFs from "node:fs"
import { gzipSync } from "node:zlib"
import type { Page } from "playwright-core"

/** Finds the button of a seat by its label, which has its name and its status, such as "A1, your hold". */
export const seat = (page: Page, label: string) => page.locator(`button[aria-label="${label}"]`)

/** Orders the seat that the customer holds, and waits until it is paid. */
export const checkOut = async (page: Page, seatName: string) => {
  await page.locator("#buy").click()
  await seat(page, `${seatName}, your ticket`).waitFor()
}

/** Clicks a free seat, and waits until the server has confirmed the hold. */
export const hold = async (page: Page, seatName: string) => {
  await seat(page, `${seatName}, free`).click()
  await seat(page, `${seatName}, your hold`).waitFor()
}

export const buy = async (page: Page, seatName: string) => {
  await hold(page, seatName)
  await checkOut(page, seatName)
}

/**
 * Returns a growing list of the declared errors that arrive on the page's future sockets. A command that was
 * applied twice would get one, but the page does not show it, because the customer does have the seat.
 */
export const watchRefusals = (page: Page) => {
  const refusals: Array<string> = []
  page.on("websocket", (socket) =>
    socket.on("framereceived", ({ payload }) => {
      refusals.push(...(String(payload).match(/SeatTaken|NotHeld/g) ?? []))
    })
  )
  return refusals
}

/**
 * Starts to record every change of a seat's look. The returned function lists the changes that did not go
 * forward, such as one from "held" to "free", which a customer would see as a flicker. It fails if no seat
 * has changed at all.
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
  // The CSS classes of a seat, in the order in which it may go through them. "held" and "sold" are somebody
  // else's. A seat is "pending" twice: before its hold is confirmed, and before its order is.
  const looks = ["free", "pending", "mine", "pending", "paying", "bought", "held", "sold"]
  return async () => {
    const seen = await changes.jsonValue()
    expect(seen).not.toEqual([])
    return seen.filter(({ from, to }) => looks.lastIndexOf(to) <= looks.indexOf(from))
  }
}

/**
 * Starts to check that the page never contradicts itself, in every frame and after every change of the DOM:
 *
 * - The seat of each listed order must be shown as the customer's ticket if it is paid, and else as not paid.
 * - A seat that is shown in one of these two ways must have a listed order.
 *
 * The returned function waits until a frame has shown an order, and then lists the violations.
 */
export const watchOrders = async (page: Page) => {
  const watched = await page.evaluateHandle(() => {
    const seen = { framesWithOrders: 0, conflicts: [] as Array<string> }
    /** Records the current violations, and returns whether the page lists any order. */
    const check = () => {
      // Both lists have entries such as "A1, your ticket" and "A2, not paid yet".
      const ordered = Array.from(document.querySelectorAll(".ticket"), ({ textContent }) =>
        textContent.replace(/.*seat /, "").replace(", paid", ", your ticket")
      )
      const drawn = Array.from(
        document.querySelectorAll("#hall :is(.paying, .bought)"),
        ({ ariaLabel }) => ariaLabel!
      )
      for (const label of ordered) if (!drawn.includes(label)) seen.conflicts.push(`only listed: ${label}`)
      for (const label of drawn) if (!ordered.includes(label)) seen.conflicts.push(`only drawn: ${label}`)
      return ordered.length > 0
    }
    const onFrame = () => {
      const hasOrders = check()
      if (hasOrders) seen.framesWithOrders++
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

/** Presses "Log out", and confirms the question that follows. */
export const logOut = async (page: Page) => {
  page.once("dialog", (dialog) => void dialog.accept())
  await page.getByRole("button", { name: "Log out" }).click()
}

/**
 * Makes the page lose the first reply to each command, by closing its WebSocket instead of delivering that
 * reply. The page then has to reconnect and send the command again. Returns a growing set with the
 * idempotency keys of those commands.
 */
export const loseReplies = async (page: Page) => {
  const lostKeys = new Set<string>()
  /** What we need of Effect's RPC messages. A reply's `requestId` is the `id` of its request. */
  type Message = { id?: unknown; requestId?: unknown; payload?: { key?: string } }
  const parse = (frame: string | Buffer) => [JSON.parse(String(frame)) as Message | Array<Message>].flat()
  await page.routeWebSocket(/\/shop$/, (client) => {
    const server = client.connectToServer()
    const keysByRequestId = new Map<unknown, string>()
    client.onMessage((frame) => {
      for (const { id, payload } of parse(frame))
        if (payload?.key !== undefined) keysByRequestId.set(id, payload.key)
      server.send(frame)
    })
    server.onMessage((frame) => {
      const key = keysByRequestId.get(parse(frame)[0]?.requestId)
      if (key === undefined || lostKeys.has(key)) return client.send(frame)
      lostKeys.add(key)
      // 4000 is the first of the close codes that are left to applications.
      return Promise.all([client.close({ code: 4000 }), server.close()])
    })
  })
  // The route applies only to new sockets.
  await page.reload()
  return lostKeys
}

/** The modules that may be in the page's bundle. In particular, no code of a node may be there. */
const allowedModules = [
  // The modules of the core that check the options of the atoms.
  /core\/dist\/(RaftConfig|internal\/util\/Option(Errors|Schema))\.js$/,
  // Effect and React.
  /node_modules\/(effect|@effect\/atom-react|react|react-dom|scheduler)\//,
  // What the shop's contract needs of the core.
  /@effect-raft\/core\/\w+\/(Contract|internal\/machines\/model\/Manifest)\./,
  // The browser's side of the web package.
  /@effect-raft\/web\/\w+\/(ApiError|MachineAtoms|internal\/(Fragments|Patches|Rpcs|Tokens|page\/\w+))\./,
  // The shop's own page and contract.
  /\.\.\/(page\/|src\/contract\.ts)/
]

/**
 * Checks that the built scripts in the folder `assets` have no SQL, and only allowed modules. Returns a
 * description of their size.
 */
export const checkBundle = (assets: string) => {
  const read = (name: string) => NodeFs.readFileSync(`${assets}/${name}`, "utf8")
  const scripts = NodeFs.globSync("*.js", { cwd: assets })
  expect(scripts.filter((name) => /SELECT |INSERT INTO|CREATE TABLE/.test(read(name)))).toEqual([])

  const modules = NodeFs.globSync("*.js.map", { cwd: assets }).flatMap(
    (name) => (JSON.parse(read(name)) as { sources: Array<string> }).sources
  )
  // Without source maps, the list would be empty, and the check after this one would prove nothing.
  expect(modules.join()).toContain("MachineAtoms")
  expect(modules.filter((module) => !allowedModules.some((pattern) => pattern.test(module)))).toEqual([])

  const describeSize = (names: Array<string>) => {
    const gzippedBytes = names.reduce((sum, name) => sum + gzipSync(read(name)).length, 0)
    return `${(gzippedBytes / 1000).toFixed(1)} kB`
  }
  const withoutReact = scripts.filter((name) => !name.startsWith("react-"))
  return `${describeSize(scripts)} with gzip; ${describeSize(withoutReact)} without React`
}

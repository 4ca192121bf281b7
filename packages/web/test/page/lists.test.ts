/**
 * Tests the `list` of `MachineAtoms`, a live list that is loaded page by page. Here a _page_ is a part of a
 * list.
 *
 * To load a page, the list first sends a _probe_, a query for the next `limit` rows. The probe's last row
 * says where the page ends. The list then replaces the probe with a live query for that _range_: the rows
 * `after` one cursor, up to and including the cursor `through`. So each row is in exactly one range, whatever
 * is inserted or deleted. `pnpm seeds pages` checks that under faults.
 *
 * The client is real, and time is virtual. The test plays the server through `socket()`, the latest
 * `ScriptedSocket`. `seen` has a text for each value of the list (see `describeList`), or "loading", or an
 * error's status and outcome, such as "400 none". A text ends in "…" while the list is stale or has an
 * optimistic update.
 */
import { Schema } from "effect"
import { assert, describe, it, onTestFinished, vi } from "vitest"
import * as MachineAtoms from "../../src/MachineAtoms.ts"
import { dropSocket, socket, useScriptedSockets } from "../support/Board.ts"
import { chat, listOpen, makeRegistry, watch } from "../support/Chat.ts"
import { advance, ScriptedSocket, toApiError } from "../support/ScriptedSocket.ts"

useScriptedSockets()

/** The fields that a list adds to the payload of its query. */
interface Bounds {
  readonly after?: number
  readonly through?: number
  readonly limit?: number
}

/** A list with two rows on a page. The cursor of a row is its id, and the highest id comes first. */
const messages = chat.list("Messages", { cursor: ({ id }) => id, pageSize: 2 })

/** The ids of the rows, followed by a note if the list is complete or is loading a page. */
const describeList = ({ done, isLoadingMore, items }: MachineAtoms.List<{ readonly id: number }>) => {
  const ids = items.map(({ id }) => id).join(" ")
  if (done) return `${ids} (done)`
  return isLoadingMore ? `${ids} (loading more)` : ids
}

/**
 * Answers all open probes and ranges at once, as a server would whose table has rows with these `ids`. With
 * `includes`, the answers count as including the commands that have been sent.
 */
const serve = (ids: ReadonlyArray<number>, options?: { readonly includes: boolean }) => {
  const openCalls = socket().open("Messages")
  const results = openCalls.map(({ payload }) => {
    const { after = Infinity, limit, through = 0 } = payload.input as Bounds
    const pageIds = ids.filter((id) => id < after && id >= through).slice(0, limit)
    return { id: payload.id, value: pageIds.map((id) => ({ id })) }
  })
  return socket().results(results, options)
}

/** Answers the probe for a page, and then the range that replaces it. */
const serveProbeAndRange = async (ids: ReadonlyArray<number>) => {
  await serve(ids)
  await serve(ids)
}

/** Subscribes to the list of one room, which sends the probe for its first page. */
const openList = async (list = messages) => {
  const registry = makeRegistry()
  const atom = list({ room: "a" })
  // Writing to the atom of a list asks it for its next page.
  const loadMore = () => {
    registry.set(atom, undefined)
    return advance()
  }
  return { registry, loadMore, ...(await watch(registry, atom, describeList)) }
}

/** Silences the console for this test. The returned function lists the cursor that each warning is about. */
const captureCursorWarnings = () => {
  const log = vi.spyOn(console, "log").mockImplementation(() => {})
  onTestFinished(() => log.mockRestore())
  return () => log.mock.calls.map((call) => /`(\w+)` cursor/.exec(call.join())?.[1])
}

describe("while the rows change", () => {
  it("a list shows each row once while rows are inserted and deleted, even the row at which a page ends", async () => {
    const { loadMore, seen } = await openList()

    // The first page ends at 50, and grows when 70 is inserted.
    await serve([60, 50, 40, 30, 20])
    await serve([70, 60, 50, 40, 30, 20])
    assert.strictEqual(seen.at(-1), "70 60 50")

    // Two requests load only one page, which ends at 40. Meanwhile 50 is deleted, and then 40 too.
    await loadMore()
    await loadMore()
    await serve([70, 60, 45, 40, 30, 20])
    await serve([70, 60, 48, 47, 45, 30, 20])
    assert.strictEqual(seen.at(-1), "70 60 48 47 45")

    // The third probe finds less than a page, so its range has no end, and there is nothing more to load.
    await loadMore()
    await serve([30])
    await serve([80, 30, 20, 10])
    assert.strictEqual(seen.at(-1), "80 30 20 10 (done)")
    await loadMore()

    assert.deepEqual(seen, [
      "loading",
      "60 50",
      "70 60 50",
      "70 60 50 (loading more)",
      "70 60 45 40",
      "70 60 48 47 45",
      "70 60 48 47 45 (loading more)",
      "30 (done)",
      "80 30 20 10 (done)"
    ])
    // These are the payloads of the calls that are still open: three ranges, and no probe.
    assert.deepEqual(listOpen("Messages"), [
      { room: "a", through: 50 },
      { room: "a", after: 50, through: 40 },
      { room: "a", after: 40 }
    ])
  })

  it("until a new range is answered, other queries keep the answers that agree with its probe", async () => {
    const { registry, seen } = await openList()
    const count = await watch(registry, chat.live("Count", { room: "a" }))
    await socket().answer("Count", 3)
    await serve([3, 2, 1])

    // A fourth row is inserted between the probe and the range. The new count would contradict the list, so
    // it is held back. That wait does not count as a lost connection.
    await socket().answer("Count", 4)
    assert.strictEqual(seen.at(-1), "3 2")
    assert.strictEqual(count.seen.at(-1), "3")
    assert.isTrue(registry.get(chat.isConnected))

    await serve([4, 3, 2, 1])
    assert.strictEqual(seen.at(-1), "4 3 2")
    assert.strictEqual(count.seen.at(-1), "4")
  })

  it("an optimistic update changes the rows of all pages together, and another update can read them", async () => {
    const { loadMore, registry, seen } = await openList()
    const count = await watch(registry, chat.live("Count", { room: "a" }))
    await socket().answer("Count", 0)
    await serve([4, 3, 2, 1])
    await loadMore()
    await serve([4, 3, 2, 1])

    // The command inserts a row with a provisional id, and deletes one of the second page.
    const command = chat.command("Send", (_, update) => {
      update("Messages", { room: "a" }, (rows) => [{ id: -5 }, ...rows.filter(({ id }) => id !== 2)])
      update("Count", { room: "a" }, (_count, read) => read("Messages", { room: "a" })!.length)
    })
    void registry.get(command)({})
    await advance()
    assert.equal(count.seen.at(-1), "4…")

    await serve([5, 4, 3, 1], { includes: true })
    assert.deepEqual(seen.slice(-3), ["4 3 2 1", "-5 4 3 1…", "5 4 3 1"])
  })
})

describe("after an interruption or a failure", () => {
  it("a list keeps its pages through a lost socket, and through a few seconds without a listener", async () => {
    const { leave, loadMore, registry, seen } = await openList()
    await serve([4, 3, 2, 1])
    await loadMore()
    await serve([4, 3, 2, 1])

    await dropSocket()
    await serve([6, 5, 4, 3, 2, 1])
    assert.deepEqual(seen.slice(-2), ["4 3 2 1…", "6 5 4 3 2 1"])

    // An unused list stays live for ten seconds.
    leave()
    await advance(5_000)
    const returned = await watch(registry, messages({ room: "a" }), describeList)
    assert.deepEqual(returned.seen, ["6 5 4 3 2 1"])
  })

  it("a list starts over with a new first page when the login changes", async () => {
    const { seen } = await openList()
    await serveProbeAndRange([4, 3, 2, 1])
    ScriptedSocket.login = "bob"
    await dropSocket()
    await serve([90, 80, 70, 60])
    assert.deepEqual(seen.slice(-2), ["loading", "90 80"])
  })

  it("a list keeps its rows if a probe fails, but shows the error of a range, and can then start over", async () => {
    const { loadMore, seen } = await openList()
    await serveProbeAndRange([4, 3, 2, 1])

    // The probe for the second page fails, and its retry succeeds.
    await loadMore()
    await socket().state({ Messages: { error: toApiError(429), hasEnded: true } })
    await advance(1_000)
    await serve([4, 3, 2, 1])

    // The range of that page fails. `loadMore` then sends a probe for the first page.
    await socket().state({ Messages: { error: toApiError(400), hasEnded: true } })
    await loadMore()
    assert.deepEqual(listOpen("Messages"), [{ room: "a", limit: 2 }])
    assert.deepEqual(seen, ["loading", "4 3", "4 3 (loading more)", "4 3 2 1", "400 none", "loading"])
  })
})

describe("bugs in the application", () => {
  it("a list warns if the server includes the row at `after`, or omits the row at `through`", async () => {
    const listWarnings = captureCursorWarnings()
    const { loadMore } = await openList()
    await serveProbeAndRange([6, 5, 4, 3])
    assert.isEmpty(listWarnings())

    // The first page ends at 5. The next probe wrongly repeats 5, and its range wrongly lacks its last row,
    // 4.
    await loadMore()
    await socket().answer("Messages", [{ id: 5 }, { id: 4 }])
    await socket().answer("Messages", [{ id: 5 }])
    assert.deepEqual(listWarnings(), ["after", "through"])
  })

  it("a list fails with 400 if its cursor function returns a value that the contract forbids", async () => {
    // The contract allows only natural numbers as cursors.
    const { seen } = await openList(chat.list("Messages", { cursor: ({ id }) => -id, pageSize: 1 }))
    await serve([1])
    assert.deepEqual(seen, ["loading", "400 none"])
    assert.deepEqual(listOpen("Messages"), [])
  })

  it("making a list throws if the payload of its query lacks the fields for paging", () => {
    assert.throws(
      // @ts-expect-error the payload of `Count` lacks those fields
      () => chat.list("Count", { cursor: String }),
      "needs the optional fields after, through, limit"
    )
  })

  it("making a list throws if its page size is 0", () => {
    assert.throws(
      () => chat.list("Messages", { cursor: ({ id }) => id, pageSize: 0 }),
      "an integer of at least 1"
    )
  })
})

// The rest of this file is a test for the type checker.

// @ts-expect-error the cursors of `Messages` are numbers
chat.list("Messages", { cursor: ({ id }) => `${id}` })

// A cursor function may return a tuple without `as const`.
const pair = Schema.optionalKey(Schema.Tuple([Schema.Int, Schema.String]))
const Top = {
  payload: { after: pair, through: pair, limit: Schema.optionalKey(Schema.Int) },
  success: Schema.Array(Schema.Struct({ votes: Schema.Int, id: Schema.String }))
}
const ranking = MachineAtoms.make({ queries: { Top } }, { urls: ["ws://a"] })
ranking.list("Top", { cursor: ({ id, votes }) => [votes, id] })

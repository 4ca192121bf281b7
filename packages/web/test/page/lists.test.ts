/** A list is a row of ranges, which together have each row once. The simulation checks that under faults. */
import { Schema } from "effect"
import { assert, it, onTestFinished, vi } from "vitest"
import * as MachineAtoms from "../../src/MachineAtoms.ts"
import { dropSocket, socket, useScriptedSockets } from "../support/Board.ts"
import { chat, listOpen, makeRegistry, watch } from "../support/Chat.ts"
import { advance, ScriptedSocket, toApiError } from "../support/ScriptedSocket.ts"

useScriptedSockets()

interface Bounds {
  readonly after?: number
  readonly through?: number
  readonly limit?: number
}

const messages = chat.list("Messages", { cursor: ({ id }) => id, pageSize: 2 })

const describe = ({ done, isLoadingMore, items }: MachineAtoms.List<{ readonly id: number }>) =>
  items.map(({ id }) => id).join(" ") + (done ? "." : isLoadingMore ? "+" : "")

/** Answers all open calls from these ids, of which the highest comes first. */
const serve = (ids: ReadonlyArray<number>, options?: { readonly includes: boolean }) =>
  socket().results(
    socket()
      .open("Messages")
      .map(({ payload }) => {
        const { after = Infinity, limit, through = 0 } = payload.input as Bounds
        const page = ids.filter((id) => id < after && id >= through).slice(0, limit)
        return { id: payload.id, value: page.map((id) => ({ id })) }
      }),
    options
  )

const openList = async (list = messages) => {
  const [registry, atom] = [makeRegistry(), list({ room: "a" })]
  const loadMore = () => {
    registry.set(atom, undefined)
    return advance()
  }
  return { registry, loadMore, ...(await watch(registry, atom, describe)) }
}

it("a list keeps its rows while others are inserted and deleted, also the row at which a page ends", async () => {
  const { loadMore, seen } = await openList()
  await serve([60, 50, 40, 30, 20])
  await serve([70, 60, 50, 40, 30, 20])
  await loadMore()
  await loadMore()
  await serve([70, 60, 45, 40, 30, 20])
  await serve([70, 60, 48, 47, 45, 30, 20])
  await loadMore()
  await serve([30])
  await serve([80, 30, 20, 10])
  await loadMore()
  assert.deepEqual(seen, [
    "loading",
    "60 50",
    "70 60 50",
    "70 60 50+",
    "70 60 45 40",
    "70 60 48 47 45",
    "70 60 48 47 45+",
    "30.",
    "80 30 20 10."
  ])
  assert.deepEqual(listOpen("Messages"), [
    { room: "a", through: 50 },
    { room: "a", after: 50, through: 40 },
    { room: "a", after: 40 }
  ])
})

it("until a new page has its own answer, the page keeps the state in which that was loaded, and is connected", async () => {
  const { registry, seen } = await openList()
  const count = await watch(registry, chat.live("Count", { room: "a" }))
  await socket().answer("Count", 3)
  await serve([3, 2, 1])
  await socket().answer("Count", 4)
  assert.deepEqual([seen.at(-1), count.seen.at(-1), registry.get(chat.isConnected)], ["3 2", "3", true])
  await serve([4, 3, 2, 1])
  assert.deepEqual([seen.at(-1), count.seen.at(-1)], ["4 3 2", "4"])
})

it("one optimistic update addresses all pages, and another can read them", async () => {
  const { loadMore, registry, seen } = await openList()
  const count = await watch(registry, chat.live("Count", { room: "a" }))
  await socket().answer("Count", 0)
  await serve([4, 3, 2, 1])
  await loadMore()
  await serve([4, 3, 2, 1])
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

it("a list keeps its pages through a lost socket, and when its user returns", async () => {
  const { leave, loadMore, registry, seen } = await openList()
  await serve([4, 3, 2, 1])
  await loadMore()
  await serve([4, 3, 2, 1])
  await dropSocket()
  await serve([6, 5, 4, 3, 2, 1])
  assert.deepEqual(seen.slice(-2), ["4 3 2 1…", "6 5 4 3 2 1"])
  leave()
  await advance(5_000)
  assert.deepEqual((await watch(registry, messages({ room: "a" }), describe)).seen, ["6 5 4 3 2 1"])
})

it("a list begins with its first page when the login changes", async () => {
  const { seen } = await openList()
  for (const _ of ["probe", "range"]) await serve([4, 3, 2, 1])
  ScriptedSocket.login = "bob"
  await dropSocket()
  await serve([90, 80, 70, 60])
  assert.deepEqual(seen.slice(-2), ["loading", "90 80"])
})

it("a list keeps its rows if the next page fails, shows the error of a loaded one, and can then begin anew", async () => {
  const { loadMore, seen } = await openList()
  await serve([4, 3, 2, 1])
  await serve([4, 3, 2, 1])
  await loadMore()
  await socket().state({ Messages: { error: toApiError(429), hasEnded: true } })
  await advance(1_000)
  await serve([4, 3, 2, 1])
  await socket().state({ Messages: { error: toApiError(400), hasEnded: true } })
  await loadMore()
  assert.deepEqual(listOpen("Messages"), [{ room: "a", limit: 2 }])
  assert.deepEqual(seen, ["loading", "4 3", "4 3+", "4 3 2 1", "400 none", "loading"])
})

it("a handler that compares with a cursor wrongly causes a warning", async () => {
  const log = vi.spyOn(console, "log").mockImplementation(() => {})
  onTestFinished(() => log.mockRestore())
  const listWarnings = () => log.mock.calls.map((call) => /`(\w+)` cursor/.exec(call.join())?.[1])
  const { loadMore } = await openList()
  for (const _ of ["probe", "range"]) await serve([6, 5, 4, 3])
  assert.isEmpty(listWarnings())
  await loadMore()
  await socket().answer("Messages", [{ id: 5 }, { id: 4 }])
  await socket().answer("Messages", [{ id: 5 }])
  assert.deepEqual(listWarnings(), ["after", "through"])
})

it("a cursor that the contract does not allow is an error of the list", async () => {
  const { seen } = await openList(chat.list("Messages", { cursor: ({ id }) => -id, pageSize: 1 }))
  await serve([1])
  assert.deepEqual([seen, listOpen("Messages")], [["loading", "400 none"], []])
})

it("a query without the bounds of a page is no list", () => {
  assert.throws(
    // @ts-expect-error its payload lacks them
    () => chat.list("Count", { cursor: String }),
    "needs the optional fields after, through, limit"
  )
  assert.throws(
    () => chat.list("Messages", { cursor: ({ id }) => id, pageSize: 0 }),
    "an integer of at least 1"
  )
})

// @ts-expect-error a cursor of the wrong type
chat.list("Messages", { cursor: ({ id }) => `${id}` })

// A tuple needs no `as const`.
const pair = Schema.optionalKey(Schema.Tuple([Schema.Int, Schema.String]))
const payload = { after: pair, through: pair, limit: Schema.optionalKey(Schema.Int) }
MachineAtoms.make(
  {
    queries: {
      Top: { payload, success: Schema.Array(Schema.Struct({ votes: Schema.Int, id: Schema.String })) }
    }
  },
  { urls: ["ws://a"] }
).list("Top", { cursor: ({ id, votes }) => [votes, id] })

/**
 * Tests the query atoms of `MachineAtoms`: which atom a payload gets, which objects of an answer keep their
 * identity, how long an unused query stays live, and one-time queries.
 *
 * The page's client is real. The test plays its server through `socket()`, the page's latest
 * `ScriptedSocket`, and time is virtual. `watch` subscribes to an atom as a component would, until `leave` is
 * called. Its `seen` has a text for each value of the atom: "loading", an answer, or an error's status and
 * outcome, such as "400 none". An answer ends in "…" while the atom is `waiting`. `listOpen` returns the
 * payloads of a query's open calls.
 */
import { Equal, Hash } from "effect"
import { AsyncResult, Atom } from "effect/reactivity"
import { assert, describe, it } from "vitest"
import * as MachineAtoms from "../../src/MachineAtoms.ts"
import { reuseResult } from "../../src/internal/page/Reuse.ts"
import { dropSocket, socket, useScriptedSockets } from "../support/Board.ts"
import { chat, listOpen, makeRegistry, watch } from "../support/Chat.ts"
import { advance, ScriptedSocket, toApiError } from "../support/ScriptedSocket.ts"
import { includesSlow } from "../../../../tools/vitest/Scale.ts"

useScriptedSockets()

/** The atom of a live query whose answer is a number. */
const countIn = (room: string) => chat.live("Count", { room })

/** How long a live query keeps running after its last listener has left. */
const keepMillis = 10_000

describe("the atom for a payload", () => {
  it("keeps the payload as it was at the call, even if the object is modified later", async () => {
    const payload = { room: "a" }
    const atom = chat.live("Count", payload)
    payload.room = "b"
    assert.strictEqual(atom, countIn("a"))
    assert.strictEqual(chat.live("Count", payload), countIn("b"))
    await watch(makeRegistry(), atom)
    assert.deepEqual(listOpen("Count"), [{ room: "a" }])
  })

  it("does not depend on the order of the fields, or on fields that are undefined", () => {
    assert.strictEqual(chat.live("Count", { since: undefined as never, room: "a" }), countIn("a"))
    assert.strictEqual(
      chat.live("Count", { since: 1, room: "a" }),
      chat.live("Count", { room: "a", since: 1 })
    )
  })

  it("fails with 400 if the payload is invalid, and sends nothing to the server", async () => {
    const registry = makeRegistry()
    await watch(registry, countIn("a"))
    // `since` must not be negative.
    const invalid = await watch(registry, chat.live("Count", { room: "a", since: -1 }))
    assert.deepEqual(invalid.seen, ["400 none"])
    assert.deepEqual(listOpen("Count"), [{ room: "a" }])
  })

  it("shares its query with a copy from Atom.keepAlive, which stays live when the original is left", async () => {
    const registry = makeRegistry()
    const copy = await watch(registry, Atom.keepAlive(countIn("a")))
    const original = await watch(registry, countIn("a"))
    await socket().answer("Count", 1)
    original.leave()
    await advance(2 * keepMillis)
    await socket().answer("Count", 2)
    assert.deepEqual(copy.seen, ["loading", "1", "2"])
    assert.deepEqual(original.seen, ["loading", "1"])
    assert.lengthOf(listOpen("Count"), 1)
  })
})

describe("when an answer changes", () => {
  it("its unchanged parts stay the same objects, after a patch and after a reconnect", async () => {
    const registry = makeRegistry()
    const atom = chat.live("Room", { room: "a" })
    const read = () => AsyncResult.getOrThrow(registry.get(atom))
    const rows = [1, 2, 3].map((id) => ({ id, at: "2026-01-01T00:00:00.000Z" }))
    await watch(registry, atom)
    await socket().answer("Room", { topic: "old", rows })
    const first = read()

    // This patch lists one new row, and then the two old rows from index 0 (see `internal/Patches.ts`).
    const rowsPatch = { rows: [{ value: { id: 0 } }, [0, 2]] }
    await socket().state({ Room: { patch: { fields: { rows: rowsPatch } } } })
    const second = read()
    const indexesInFirst = second.rows.map((row) => first.rows.indexOf(row))
    assert.deepEqual(indexesInFirst, [-1, 0, 1])

    // A patch of another field keeps the whole array.
    await socket().state({ Room: { patch: { fields: { topic: { value: "new" } } } } })
    const third = read()
    assert.strictEqual(third.topic, "new")
    assert.strictEqual(third.rows, second.rows)

    // The next server sends an equal answer, without a patch.
    await dropSocket()
    await socket().answer("Room", { topic: "new", rows: [{ id: 0 }, ...rows.slice(0, 2)] })
    assert.strictEqual(read(), third)
  })

  it("a changed row is replaced, even if Effect's Equal or its JSON cannot show the change", () => {
    /** Like a class that compares only its id, this one ignores `likes`. */
    class AlwaysEqual {
      readonly likes: bigint
      constructor(likes: bigint) {
        this.likes = likes
      }
      [Equal.symbol] = () => true;
      [Hash.symbol] = () => 0
    }
    const cyclic: Array<unknown> = []
    cyclic.push(cyclic)
    const entries = Object.entries({ a: 1, b: 2 })
    const changes = [
      // `Equal` sees no difference in these two, because it also ignores the order of a Map.
      { before: new AlwaysEqual(1n), after: new AlwaysEqual(2n) },
      { before: new Map(entries), after: new Map(entries.toReversed()) },
      // A date and its text have the same JSON, and a cyclic value has none.
      { before: { at: new Date(0) }, after: { at: new Date(0).toJSON() } },
      { before: [], after: cyclic }
    ]
    for (const { after, before } of changes) {
      const result = reuseResult(AsyncResult.success([before]), AsyncResult.success([after]))
      const [row] = AsyncResult.getOrThrow(result) as Array<unknown>
      assert.strictEqual(row, after)
    }
  })
})

describe("a live query without listeners", () => {
  it("stays up to date for ten seconds in case a listener returns, and then ends", async () => {
    const registry = makeRegistry()
    const first = await watch(registry, countIn("a"))
    await socket().answer("Count", 1)
    first.leave()

    // A listener that comes in time sees the latest answer at once, and keeps the original call open.
    await advance(keepMillis - 1_000)
    await socket().answer("Count", 2)
    const second = await watch(registry, countIn("a"))
    await advance(2 * keepMillis)
    assert.deepEqual(second.seen, ["2"])
    assert.lengthOf(socket().requests("Count"), 1)
    assert.lengthOf(listOpen("Count"), 1)

    // This time, no listener returns.
    second.leave()
    await advance(keepMillis + 100)
    assert.isEmpty(listOpen("Count"))
  })

  it.each([
    { when: "its socket is lost", fault: () => dropSocket() },
    { when: "the server reports a slow query", fault: () => socket().state({}, { isSlow: true }) },
    { when: "it is denied", fault: () => socket().deny("Count", 403) }
  ])("ends early, and forgets its answer, when $when", async ({ fault }) => {
    const registry = makeRegistry()
    const { leave } = await watch(registry, countIn("a"))
    await socket().answer("Count", 1)
    leave()
    await advance()
    await fault()
    assert.isEmpty(listOpen("Count"))
    const returned = await watch(registry, countIn("a"))
    assert.deepEqual(returned.seen, ["loading"])
  })

  if (includesSlow)
    it("ends early when 256 others have lost their listeners after it", async () => {
      const maxUnused = 256
      const excess = 4
      const registry = makeRegistry()
      for (let room = 0; room < maxUnused + excess; room++) {
        const { leave } = await watch(registry, countIn(`${room}`))
        await socket().answer("Count", room)
        leave()
      }
      await advance()
      assert.lengthOf(listOpen("Count"), maxUnused)
      assert.deepEqual(listOpen("Count")[0], { room: `${excess}` })
    })
})

it("keepPrevious shows the previous payload's answer, and keeps it live, until the new payload has a result", async () => {
  const registry = makeRegistry()
  const keep = MachineAtoms.keepPrevious()
  const roomA = await watch(registry, keep(countIn("a")))
  await socket().answer("Count", 1)
  const roomAQueryId = socket().requests("Count")[0]!.payload.id

  // The component switches to room "b", and on to "c" before "b" has an answer.
  roomA.leave()
  const roomB = await watch(registry, keep(countIn("b")))
  assert.strictEqual(keep(countIn("b")), keep(countIn("b")))
  roomB.leave()
  const roomC = await watch(registry, keep(countIn("c")))

  // The answer of "a" changes when an unused query would have ended. Then "c", the latest call, is answered.
  await advance(keepMillis + 5_000)
  await socket().results([{ id: roomAQueryId, value: 2 }])
  await socket().answer("Count", 30)
  assert.deepEqual(roomA.seen, ["loading", "1"])
  assert.deepEqual(roomB.seen, ["1…"])
  assert.deepEqual(roomC.seen, ["1…", "2…", "30"])

  // `reconnect`, which a page calls at a login or logout, drops the previous answer.
  roomC.leave()
  const roomD = await watch(registry, keep(countIn("d")))
  await registry.get(chat.reconnect)()
  assert.deepEqual(roomD.seen, ["30…", "loading"])
})

describe("a one-time query", () => {
  /** The name of its RPC. */
  const countOnce = "~once Count"

  it("is retried until it has an answer, and after that is sent again only at a refresh", async () => {
    const registry = makeRegistry()
    const atom = chat.once("Count", { room: "a" })
    const { seen } = await watch(registry, atom)
    await socket().refuse(countOnce, 503)
    await dropSocket()
    await socket().reply(countOnce, 1)

    // On the next socket, the page makes only the call with which every socket begins.
    await dropSocket()
    const calledRpcs = socket().sent.flatMap(({ tag }) => tag ?? [])
    assert.deepEqual(calledRpcs, ["~hello"])

    registry.refresh(atom)
    await advance()
    await socket().failWith(countOnce, { _tag: "Fail", error: toApiError(400) })
    assert.deepEqual(seen, ["loading", "1", "loading", "400 none"])
  })

  it("is cancelled when its listener leaves", async () => {
    const registry = makeRegistry()
    const { leave } = await watch(registry, chat.once("Count", { room: "left" }))
    leave()
    await watch(registry, chat.once("Count", { room: "a" }))
    assert.deepEqual(listOpen(countOnce), [{ room: "a" }])

    // The next socket does not get the cancelled query either.
    await dropSocket()
    assert.deepEqual(listOpen(countOnce), [{ room: "a" }])
  })

  it("asks again when the login changes, and fails if it then finds no server for two minutes", async () => {
    const { seen } = await watch(makeRegistry(), chat.once("Count", { room: "a" }))
    await socket().reply(countOnce, 1)

    // The next socket is Bob's, who must not see the previous user's answer.
    ScriptedSocket.login = "bob"
    await dropSocket()
    assert.deepEqual(seen, ["loading", "1", "loading"])
    assert.lengthOf(listOpen(countOnce), 1)

    ScriptedSocket.isDown = true
    await dropSocket()
    await advance(120_000)
    assert.equal(seen.at(-1), "504 unknown")
  })
})

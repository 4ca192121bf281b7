/** Which atom a payload gets, how long its answer is kept, and which of its objects stay the same. */
import { Equal, Hash } from "effect"
import { AsyncResult, Atom } from "effect/reactivity"
import { assert, it } from "vitest"
import * as MachineAtoms from "../../src/MachineAtoms.ts"
import { reuseResult } from "../../src/internal/page/Reuse.ts"
import { dropSocket, socket, useScriptedSockets } from "../support/Board.ts"
import { chat, listOpen, makeRegistry, watch } from "../support/Chat.ts"
import { advance, ScriptedSocket, toApiError } from "../support/ScriptedSocket.ts"
import { includesSlow } from "../../../../tools/vitest/Scale.ts"

useScriptedSockets()

const count = (room: string) => chat.live("Count", { room })

it("an atom depends on what its payload contains at the call", async () => {
  const filter = { room: "a" }
  const first = chat.live("Count", filter)
  filter.room = "b"
  assert.strictEqual(chat.live("Count", filter), count("b"))
  assert.strictEqual(chat.live("Count", { since: undefined as never, room: "a" }), first)
  assert.strictEqual(chat.live("Count", { since: 1, room: "a" }), chat.live("Count", { room: "a", since: 1 }))
  const registry = makeRegistry()
  await watch(registry, first)
  assert.deepEqual((await watch(registry, chat.live("Count", { room: "a", since: -1 }))).seen, ["400 none"])
  assert.deepEqual(listOpen("Count"), [{ room: "a" }])
})

it("a copy of an atom shares its query, and outlasts it", async () => {
  const registry = makeRegistry()
  const [copy, original] = [
    await watch(registry, Atom.keepAlive(count("a"))),
    await watch(registry, count("a"))
  ]
  await socket().answer("Count", 1)
  original.leave()
  await advance(20_000)
  await socket().answer("Count", 2)
  assert.deepEqual(
    [copy.seen, original.seen, listOpen("Count").length],
    [["loading", "1", "2"], ["loading", "1"], 1]
  )
})

it("a patch changes an answer, and the rows that it has not changed stay the same objects", async () => {
  const [registry, atom] = [makeRegistry(), chat.live("Room", { room: "a" })]
  const read = () => AsyncResult.getOrThrow(registry.get(atom))
  const rows = [1, 2, 3].map((id) => ({ id, at: "2026-01-01T00:00:00.000Z" }))
  await watch(registry, atom)
  await socket().answer("Room", { topic: "old", rows })
  const first = read()
  await socket().state({ Room: { patch: { fields: { rows: { rows: [{ value: { id: 0 } }, [0, 2]] } } } } })
  const second = read()
  assert.deepEqual(
    second.rows.map((row) => first.rows.indexOf(row)),
    [-1, 0, 1]
  )
  await socket().state({ Room: { patch: { fields: { topic: { value: "new" } } } } })
  const third = read()
  assert.deepEqual([third.topic, third.rows === second.rows], ["new", true])
  await dropSocket()
  await socket().answer("Room", { topic: "new", rows: [{ id: 0 }, ...rows.slice(0, 2)] })
  assert.strictEqual(read(), third)
})

it("a change is shown even if Effect's Equal does not see it", () => {
  class Row {
    readonly likes: bigint
    constructor(likes: bigint) {
      this.likes = likes
    }
    [Equal.symbol] = () => true;
    [Hash.symbol] = () => 0
  }
  const cycle: Array<unknown> = []
  cycle.push(cycle)
  const entries = Object.entries({ a: 1, b: 2 })
  for (const [before, after] of [
    [new Row(1n), new Row(2n)],
    [new Map(entries), new Map(entries.toReversed())],
    [{ at: new Date(0) }, { at: new Date(0).toJSON() }],
    [[], cycle]
  ]) {
    const reused = reuseResult(AsyncResult.success([before]), AsyncResult.success([after]))
    assert.strictEqual((AsyncResult.getOrThrow(reused) as Array<unknown>)[0], after)
  }
})

it("a query that was just left stays live, and ends after ten seconds", async () => {
  const registry = makeRegistry()
  const first = await watch(registry, count("a"))
  await socket().answer("Count", 1)
  first.leave()
  await advance(9_000)
  await socket().answer("Count", 2)
  const second = await watch(registry, count("a"))
  await advance(20_000)
  assert.deepEqual([second.seen, socket().requests("Count").length, listOpen("Count").length], [["2"], 1, 1])
  second.leave()
  await advance(10_100)
  assert.isEmpty(listOpen("Count"))
})

it.each([
  { when: "its socket is lost", fault: () => dropSocket() },
  { when: "a slow query holds the page back", fault: () => socket().state({}, { isSlow: true }) },
  { when: "it is denied", fault: () => socket().deny("Count", 403) }
])("a query that was left ends when $when", async ({ fault }) => {
  const registry = makeRegistry()
  const { leave } = await watch(registry, count("a"))
  await socket().answer("Count", 1)
  leave()
  await advance()
  await fault()
  assert.isEmpty(listOpen("Count"))
  assert.deepEqual((await watch(registry, count("a"))).seen, ["loading"])
})

if (includesSlow)
  it("only the latest 256 queries that were left stay live", async () => {
    const registry = makeRegistry()
    for (let room = 0; room < 260; room++) {
      const { leave } = await watch(registry, count(`${room}`))
      await socket().answer("Count", room)
      leave()
    }
    await advance()
    assert.deepEqual([listOpen("Count").length, listOpen("Count")[0]], [256, { room: "4" }])
  })

it("a component keeps its previous answer, which stays live, until the next payload has a result", async () => {
  const [registry, keep] = [makeRegistry(), MachineAtoms.keepPrevious()]
  const a = await watch(registry, keep(count("a")))
  await socket().answer("Count", 1)
  const [{ payload }] = socket().requests("Count") as [ReturnType<ScriptedSocket["requests"]>[0]]
  a.leave()
  const b = await watch(registry, keep(count("b")))
  assert.strictEqual(keep(count("b")), keep(count("b")))
  b.leave()
  const c = await watch(registry, keep(count("c")))
  await advance(15_000)
  await socket().results([{ id: payload.id, value: 2 }])
  await socket().answer("Count", 30)
  assert.deepEqual([a.seen, b.seen, c.seen], [["loading", "1"], ["1…"], ["1…", "2…", "30"]])

  c.leave()
  const d = await watch(registry, keep(count("d")))
  await registry.get(chat.reconnect)()
  assert.deepEqual(d.seen, ["30…", "loading"])
})

it("a one-time query is retried, is not subscribed, and is asked again at a refresh", async () => {
  const [registry, atom] = [makeRegistry(), chat.once("Count", { room: "a" })]
  const { seen } = await watch(registry, atom)
  await socket().refuse("~once Count", 503)
  await dropSocket()
  await socket().reply("~once Count", 1)
  await dropSocket()
  assert.deepEqual(
    socket().sent.flatMap(({ tag }) => tag ?? []),
    ["~hello"]
  )
  registry.refresh(atom)
  await advance()
  await socket().failWith("~once Count", { _tag: "Fail", error: toApiError(400) })
  assert.deepEqual(seen, ["loading", "1", "loading", "400 none"])
})

it("a one-time query ends when it is left or has found no server, and forgets the answer of another login", async () => {
  const registry = makeRegistry()
  ;(await watch(registry, chat.once("Count", { room: "left" }))).leave()
  const { seen } = await watch(registry, chat.once("Count", { room: "a" }))
  assert.deepEqual(listOpen("~once Count"), [{ room: "a" }])
  await socket().reply("~once Count", 1)
  ScriptedSocket.login = "bob"
  await dropSocket()
  assert.deepEqual([seen, listOpen("~once Count").length], [["loading", "1", "loading"], 1])
  ScriptedSocket.isDown = true
  await dropSocket()
  await advance(120_000)
  assert.equal(seen.at(-1), "504 unknown")
})

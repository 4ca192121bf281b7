import { Atom, AtomRegistry } from "effect/reactivity"
import { assert, it, vi } from "vitest"
import * as MachineAtoms from "../../src/MachineAtoms.ts"
import { board, contract, dropSocket, openPage, sent, socket, useScriptedSockets } from "../support/Board.ts"
import { advance, ScriptedSocket } from "../support/ScriptedSocket.ts"

useScriptedSockets()

it("a command that gets 500, as from a removed machine, fails without a retry", async () => {
  const { add } = await openPage()
  const result = add("a")
  await advance()
  await socket().refuse("Add", 500)
  await advance(180_000)
  assert.equal(await result, "500 none")
})

it("without a server, commands fail after two minutes, are undone, and are never sent again", async () => {
  const { add, shown } = await openPage()
  const results = [add("a"), add("b")]
  await advance()
  ScriptedSocket.isDown = true
  await dropSocket()
  results.push(add("c"))
  await advance(118_000)
  assert.equal(shown.at(-1), "x a? b? c?")
  await advance(2_000)
  assert.deepEqual(await Promise.all(results), ["504 unknown", "504 unknown", "504 none"])
  assert.equal(shown.at(-1), "x")
  ScriptedSocket.isDown = false
  await advance(10_000)
  assert.lengthOf(sent(), 2)
  // The backoff was reset.
  socket().close(1006)
  await advance(200)
  assert.equal(socket().readyState, 1)
})

it("a laptop that wakes up does not retry with a key that the cluster has forgotten", async () => {
  const result = (await openPage()).add("a")
  await advance()
  vi.setSystemTime(Date.now() + 3_600_000)
  await dropSocket()
  assert.lengthOf(sent(), 1)
  assert.equal(await result, "504 unknown")
})

it("with a frozen server, the page keeps its answer, and is not live until the next one answers", async () => {
  const { isConnected, registry, shown } = await openPage()
  await advance(20_000)
  assert.isTrue(isConnected())
  socket().isFrozen = true
  await advance(7_000)
  assert.isFalse(isConnected())
  assert.isTrue(registry.get(board.live("Cards", {})).waiting)
  assert.lengthOf(ScriptedSocket.all, 2)
  await socket().answer("Cards", ["y"])
  assert.isTrue(isConnected())
  assert.deepEqual(shown, ["x", "y"])
})

it.each(["Cards", "Add", "~states"])(
  "a server that answers pings, but %s only with 503, is left",
  async (name) => {
    void (await openPage()).add("a")
    await advance()
    for (let failure = 0; failure < 3; failure++) {
      assert.lengthOf(ScriptedSocket.all, 1)
      await socket().refuse(name, 503)
      await advance(1_000)
    }
    assert.lengthOf(ScriptedSocket.all[1]!.requests(name), 1)
  }
)

it("a query that no server answers does not keep the page moving", async () => {
  await openPage()
  for (let failure = 0; failure < 15; failure++) {
    await socket().refuse("Cards", 503)
    await advance(2_100)
  }
  assert.lengthOf(ScriptedSocket.all, 4)
})

it("a logout drops commands and answers before the cookie changes, and then in other tabs", async () => {
  const other = await openPage()
  const { add, registry, shown } = await openPage()
  const results = Promise.all([add("a"), add("b".repeat(20_000)), other.add("c")])
  await advance()
  await registry.get(board.reconnect)(async () => {
    await advance(5_000)
    assert.deepEqual(
      ScriptedSocket.all.map(({ readyState }) => readyState),
      [1, 3]
    )
  })
  assert.deepEqual(await results, ["401 unknown", "401 none", "401 unknown"])
  await advance(1_000)
  assert.deepEqual([shown.at(-1), other.shown.at(-1)], ["loading", "loading"])
  assert.deepEqual(
    ScriptedSocket.all.map((each) => each.requests("Cards").length),
    [1, 1, 1, 1]
  )
  assert.lengthOf(sent(), 2)
})

it("a denial replaces the answer at once, and the next socket asks again", async () => {
  const { add, shown } = await openPage()
  void add("a")
  await socket().deny("Cards", 403)
  await dropSocket()
  await socket().answer("Cards", ["y"])
  assert.deepEqual(shown, ["x", "x a?", "403 none", "y a?"])
})

it("a page of the previous release ignores new fields, and fails only the calls that have changed", async () => {
  const { add, isConnected } = await openPage()
  const results = Promise.all([add("a"), add("b"), add("c")])
  await advance()
  await socket().reply("Add", "another type")
  await socket().refuse("Add", 400)
  await socket().refuse("Add", 424)
  await socket().succeed("Add", { count: 1, added: true })
  assert.deepEqual(await results, ["500 unknown", "400 none", 1])
  assert.isTrue(isConnected())
})

it("commands that are invalid, too large or too many fail at once", async () => {
  const { add, shown, unsubscribe } = await openPage()
  assert.equal(await add(""), "400 none")
  assert.deepEqual(shown, ["x"])
  const large = add("large")
  await advance()
  await dropSocket(1009)
  assert.lengthOf(sent(), 1)
  assert.equal(await large, "413 unknown")
  unsubscribe()
  await advance()
  for (let count = 0; count < 1_000; count++) void add("a")
  assert.equal(await add("a"), "429 none")
})

it("a disposed registry closes its socket, and so does one that has not used its atoms for ten seconds", async () => {
  const { registry } = await openPage()
  registry.dispose()
  await advance()
  assert.equal(socket().readyState, 3)

  const unmount = AtomRegistry.make().mount(board.live("Cards", {}))
  await advance()
  unmount()
  await advance(9_000)
  assert.equal(socket().readyState, 1)
  await advance(3_000)
  assert.deepEqual([socket().readyState, ScriptedSocket.all.length], [3, 2])
})

it("rendering on a server opens no socket, and needs no absolute URL", async () => {
  const atoms = MachineAtoms.make(contract, { urls: ["/board"] })
  const render = Atom.getServerValue(AtomRegistry.make())
  const keep = MachineAtoms.keepPrevious()
  for (const atom of [atoms.live("Cards", {}), atoms.once("Cards", {}), keep(atoms.live("Cards", {}))])
    assert.equal(render(atom)._tag, "Initial")
  assert.deepEqual([render(atoms.isConnected), render(atoms.pendingCommands)], [false, 0])
  assert.isFunction(render(atoms.command("Add")))
  assert.isFunction(render(atoms.reconnect))
  await advance(1_000)
  assert.isEmpty(ScriptedSocket.all)
  assert.throws(() => AtomRegistry.make().get(atoms.isConnected), '"/board" is invalid')
})

it("a page replaces its socket before the server ends it, and shows nothing of that", async () => {
  ScriptedSocket.renewAfterMillis = 60_000
  const { registry } = await openPage()
  const seen: Array<unknown> = []
  for (const atom of [board.isConnected, board.live("Cards", {})])
    registry.subscribe<unknown>(atom, (value) => seen.push(value))
  await advance(60_500)
  await socket().answer("Cards", ["x"])
  await advance(10_000)
  assert.deepEqual(
    ScriptedSocket.all.map(({ readyState, url }) => `${url} ${readyState}`),
    ["ws://a/board 3", "ws://a/board 1"]
  )
  assert.isEmpty(seen)
})

it("a page uses its old socket while the new one opens, and keeps it if that fails", async () => {
  ScriptedSocket.renewAfterMillis = 60_000
  const { isConnected, shown } = await openPage()
  const old = socket()
  ScriptedSocket.openMillis = () => 3_600_000
  await advance(61_000)
  await old.answer("Cards", ["y"])
  await advance(10_000)
  assert.deepEqual([shown, isConnected()], [["x", "y"], true])
  assert.deepEqual(
    ScriptedSocket.all.map(({ readyState }) => readyState),
    [1, 3]
  )
})

it.each([
  { fault: "the new socket ends", fail: () => dropSocket() },
  { fault: "the new socket gets no answers", fail: () => advance(3_000) }
])("a renewal counts as an outage if $fault", async ({ fail }) => {
  ScriptedSocket.renewAfterMillis = 60_000
  const { isConnected, registry } = await openPage()
  await advance(60_200)
  assert.isTrue(isConnected())
  await fail()
  assert.deepEqual([isConnected(), registry.get(board.live("Cards", {})).waiting], [false, true])
})

it("missing or invalid urls are refused", () => {
  assert.throws(() => MachineAtoms.make(contract, { urls: [] }), "at least one server")
  assert.throws(() => MachineAtoms.make(contract, { urls: ["localhost:80"] }), "expected a URL")
})

// @ts-expect-error a wrong optimistic answer
board.command("Add", (_, update) => update("Cards", {}, () => [1]))
it("a method that the contract lacks is refused", () => {
  // @ts-expect-error a query is no command
  assert.throws(() => board.command("Cards"), "Cards is not among the contract's commands")
})

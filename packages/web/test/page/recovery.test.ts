/** Live queries that have failed, and slow links. */
import { assert, it } from "vitest"
import * as Fragments from "../../src/internal/Fragments.ts"
import { dropSocket, openPage, sent, socket, useScriptedSockets } from "../support/Board.ts"
import { advance, ScriptedSocket, toApiError } from "../support/ScriptedSocket.ts"

useScriptedSockets()

it.each([
  { failure: "a refusal with 429", fail: () => socket().refuse("Cards", 429) },
  {
    failure: "an exception",
    fail: () => socket().state({ Cards: { error: toApiError(500), hasEnded: true } })
  },
  { failure: "an answer that the page cannot decode", fail: () => socket().answer("Cards", 1) }
])("after $failure, a live query is asked again with backoff, and recovers", async ({ fail }) => {
  const { shown } = await openPage()
  const failAndCountSeconds = async () => {
    const requests = socket().requests("Cards").length
    await fail()
    let seconds = 0
    for (; socket().requests("Cards").length === requests && seconds < 100; seconds += 0.5) await advance(500)
    return seconds
  }
  for (let failure = 0; failure < 6; failure++) await failAndCountSeconds()
  assert.approximately(await failAndCountSeconds(), 45, 15.5)
  await socket().answer("Cards", ["y"])
  assert.deepEqual(shown.slice(2), ["y"])
  // An answer alone does not reset the backoff, but half a minute without a failure does.
  assert.isAtLeast(await failAndCountSeconds(), 29)
  await advance(30_000)
  assert.isAtMost(await failAndCountSeconds(), 1.5)
})

it("a declared error ends with the next state, and its query is not asked again", async () => {
  const { shown } = await openPage()
  await socket().state({ Cards: { error: "Missing", hasEnded: false } })
  await advance(20_000)
  await socket().answer("Cards", ["y"])
  assert.deepEqual(shown, ["x", "Missing", "y"])
  assert.lengthOf(socket().requests("Cards"), 1)
})

it("a command that an overloaded server refuses is repeated rarely, and the page stays there", async () => {
  const result = (await openPage()).add("a")
  const error = { ...toApiError(503), isOverloaded: true }
  for (let [refused, halves] = [0, 0]; halves < 120; halves++) {
    if (sent().length > refused) await socket().failWith("Add", { _tag: "Fail", error })
    refused = sent().length
    await advance(500)
  }
  assert.isAtMost(sent().length, 11)
  assert.lengthOf(ScriptedSocket.all, 1)
  await advance(15_000)
  await socket().succeed("Add", { count: 1 })
  assert.equal(await result, 1)
})

/** One frame a second. Pongs wait behind the large message. */
const trickle = async (frames: ReadonlyArray<string>) => {
  const slow = socket()
  slow.isFrozen = true
  for (const frame of frames) {
    await advance(1_000)
    slow.emit(frame)
  }
  await advance()
}

const large = "x".repeat(500_000)
const splitAnswer = () =>
  Fragments.split(
    JSON.stringify({
      _tag: "Chunk",
      requestId: socket().requests("~states")[0]!.id,
      values: [{ index: 2, results: [{ id: socket().requests("Cards")[0]!.payload.id, value: [large] }] }]
    })
  )

it("an answer that takes half a minute arrives, and so does the reply that waits behind it", async () => {
  const { addPlainly, shown } = await openPage()
  const result = addPlainly("a")
  await trickle(splitAnswer())
  assert.lengthOf(ScriptedSocket.all, 1)
  assert.lengthOf(shown.at(-1)!, large.length)
  await socket().succeed("Add", { count: 1 })
  assert.equal(await result, 1)
})

it("a command that has run waits for a state that takes half a minute, without moving", async () => {
  const result = (await openPage()).add("a")
  await advance()
  await socket().reply("Add", { count: 1 })
  await trickle(splitAnswer())
  await socket().state({}, { includes: true })
  assert.equal(await result, 1)
  assert.lengthOf(ScriptedSocket.all, 1)
})

it("a command whose upload takes a minute is sent once", async () => {
  const result = (await openPage()).add(large)
  await trickle(Array.from({ length: 60 }, () => Fragments.empty))
  assert.lengthOf(sent(), 1)
  await socket().succeed("Add", { count: 1 })
  assert.equal(await result, 1)
})

it("small commands whose upload holds up the pings for 15 seconds are sent once", async () => {
  const { addPlainly } = await openPage()
  socket().isFrozen = true
  const results = Array.from({ length: 5 }, (_, at) => addPlainly(String(at).repeat(1_000)))
  await advance()
  for (const { id } of socket().requests("Add")) {
    await advance(3_000)
    await socket().deliver({ _tag: "Exit", requestId: id, exit: { _tag: "Success", value: { count: 1 } } })
    await socket().state({}, { includes: true })
  }
  assert.lengthOf(ScriptedSocket.all, 1)
  assert.deepEqual(await Promise.all(results), [1, 1, 1, 1, 1])
})

it("a command that a proxy holds back for a minute is sent once, and after its reply a frozen server is left", async () => {
  const result = (await openPage()).add(large)
  socket().isFrozen = true
  await advance(60_000)
  assert.lengthOf(sent(), 1)
  await socket().succeed("Add", { count: 1 })
  assert.equal(await result, 1)
  await advance(8_500)
  assert.lengthOf(ScriptedSocket.all, 2)
})

it.each([
  { when: "after it has reported progress", length: 500_000, frames: [Fragments.empty], seconds: 8.5 },
  { when: "when the slowest link would have finished", length: 35_000, frames: [], seconds: 18.5 }
])("a server that freezes during an upload is left $when", async ({ frames, length, seconds }) => {
  void (await openPage()).add("x".repeat(length))
  await trickle(frames)
  await advance(1_000 * seconds)
  assert.lengthOf(ScriptedSocket.all, 2)
})

it("a server that freezes in the middle of a large answer is left, and its fragments are forgotten", async () => {
  const { shown } = await openPage()
  await trickle(splitAnswer().slice(0, 10))
  await advance(7_500)
  assert.lengthOf(ScriptedSocket.all, 2)
  await socket().answer("Cards", ["y"])
  assert.deepEqual(shown, ["x", "y"])
})

it("a server that answers pings, but never the command, is left after 20 seconds", async () => {
  void (await openPage()).add("a")
  await advance(19_000)
  assert.lengthOf(sent(), 1)
  await advance(2_000)
  assert.lengthOf(sent(), 2)
})

it.each([4_000, 9_000])("a page connects over a link whose handshakes take %i ms", async (millis) => {
  const { shown } = await openPage()
  ScriptedSocket.openMillis = () => millis
  await dropSocket()
  await advance(30_000)
  assert.equal(socket().readyState, 1)
  await socket().answer("Cards", ["y"])
  assert.deepEqual(shown, ["x", "y"])

  // The next socket, and the check for a new login, get that much time at once.
  const sockets = ScriptedSocket.all.length
  await dropSocket()
  await advance(millis + 500)
  assert.lengthOf(ScriptedSocket.all, sockets + 1)
  ScriptedSocket.login = "bob"
  await socket().deny("Cards", 401)
  await advance(2 * millis + 3_000)
  assert.equal(shown.at(-1), "loading")
})

it("on a fast link, a server that never accepts costs three seconds each time", async () => {
  await openPage()
  ScriptedSocket.openMillis = (url) => (url === "wss://b/board" ? 3_600_000 : 0)
  for (let round = 0; round < 3; round++) {
    await advance(5_000)
    await dropSocket()
    await advance(3_000)
    assert.equal(socket().readyState, 1)
  }
})

/**
 * Tests how a web page retries calls that have failed, and how it tells a slow link from a dead server.
 *
 * A page _leaves_ a server, by opening a socket to the next one, if a ping gets no pong in five seconds, or a
 * command no reply in 20. It pings every two seconds. On a slow link, a pong can wait behind a large message.
 * So a server sends such a message in _fragments_, and sends empty fragments while it receives one. The page
 * takes each fragment as a sign of life (see `internal/Fragments.ts`).
 *
 * The page's client is real, and time is virtual. The test plays the servers through `socket()`, the page's
 * latest `ScriptedSocket`, which answers pings unless it `isFrozen`. `openPage` (in `support/Board.ts`) opens
 * a page whose live query `Cards` has the one card "x". `shown` has each text that the page has displayed.
 * `add` calls the command `Add`, and resolves with the `count` in its reply; `addWithoutUpdate` does so
 * without an optimistic update. `listAddAttempts()` lists all attempts of that command.
 */
import { assert, describe, it } from "vitest"
import * as Fragments from "../../src/internal/Fragments.ts"
import { dropSocket, openPage, listAddAttempts, socket, useScriptedSockets } from "../support/Board.ts"
import { advance, ScriptedSocket, toApiError } from "../support/ScriptedSocket.ts"

useScriptedSockets()

// The values of a WebSocket's `readyState`.
const connecting = 0
const open = 1

/**
 * A page has left a silent server after this time: two seconds until its next ping, five for the pong, and
 * some time to open the next socket.
 */
const leaveMillis = 8_500

/** The text of a card that takes about 30 fragments. */
const largeText = "x".repeat(500_000)

/** Delivers one frame a second, and no pongs, as if those were waiting behind a large message. */
const trickle = async (frames: ReadonlyArray<string>) => {
  const slowSocket = socket()
  slowSocket.isFrozen = true
  for (const frame of frames) {
    await advance(1_000)
    slowSocket.emit(frame)
  }
  await advance()
}

/**
 * The frames of a message that answers `Cards` with `largeText`, on the stream of the page's query results.
 */
const splitLargeAnswer = () => {
  const streamId = socket().requests("~states")[0]!.id
  const queryId = socket().requests("Cards")[0]!.payload.id
  // The answer "x" had the log index 1.
  const state = { index: 2, results: [{ id: queryId, value: [largeText] }] }
  return Fragments.split(JSON.stringify({ _tag: "Chunk", requestId: streamId, values: [state] }))
}

/**
 * Makes the query `Cards` fail, and returns how long the page pauses before it asks again, rounded up to half
 * a second. It gives up after 100 seconds, which is longer than any pause.
 */
const measurePauseSeconds = async (fail: () => Promise<void>) => {
  const countCalls = () => socket().requests("Cards").length
  const callsBefore = countCalls()
  await fail()
  let seconds = 0
  while (countCalls() === callsBefore && seconds < 100) {
    await advance(500)
    seconds += 0.5
  }
  return seconds
}

/**
 * For `millis`, looks for a new attempt of `Add` every half second, and refuses it as an overloaded server.
 */
const refuseAsOverloadedFor = async (millis: number) => {
  const error = { ...toApiError(503), isOverloaded: true }
  let refusedAttempts = 0
  for (let elapsedMillis = 0; elapsedMillis < millis; elapsedMillis += 500) {
    if (listAddAttempts().length > refusedAttempts) await socket().failWith("Add", { _tag: "Fail", error })
    refusedAttempts = listAddAttempts().length
    await advance(500)
  }
}

describe("retries", () => {
  it.each([
    { failure: "a refusal with 429", fail: () => socket().refuse("Cards", 429) },
    {
      failure: "an exception",
      fail: () => socket().state({ Cards: { error: toApiError(500), hasEnded: true } })
    },
    { failure: "an answer that the page cannot decode", fail: () => socket().answer("Cards", 1) }
  ])("after $failure, a live query is asked again with backoff, and recovers", async ({ fail }) => {
    const { shown } = await openPage()

    // The pause doubles from one second, and reaches its limit of 60 at the seventh failure. It is shortened
    // at random by up to half, so it is then between 30 and 60 seconds.
    for (let failure = 0; failure < 6; failure++) await measurePauseSeconds(fail)
    const longestPause = await measurePauseSeconds(fail)
    // The measurement may be off by half a second.
    assert.isAtLeast(longestPause, 29.5)
    assert.isAtMost(longestPause, 60.5)

    // The page has shown "x" and the error so far.
    await socket().answer("Cards", ["y"])
    assert.deepEqual(shown.slice(2), ["y"])

    // An answer alone does not reset the backoff, but half a minute without a failure does.
    assert.isAtLeast(await measurePauseSeconds(fail), 29)
    await advance(30_000)
    assert.isAtMost(await measurePauseSeconds(fail), 1.5)
  })

  it("after an error that its contract declares, a query stays live, and is not asked again", async () => {
    const { shown } = await openPage()
    await socket().state({ Cards: { error: "Missing", hasEnded: false } })
    await advance(20_000)
    await socket().answer("Cards", ["y"])
    assert.deepEqual(shown, ["x", "Missing", "y"])
    assert.lengthOf(socket().requests("Cards"), 1)
  })

  it("a command that an overloaded server refuses is retried with long pauses, at the same server", async () => {
    const { add } = await openPage()
    const result = add("a")

    await refuseAsOverloadedFor(60_000)
    // The shortest possible pauses are 1, 2 and 4 seconds, and then 7.5 each, which allows 11 attempts.
    assert.isAtMost(listAddAttempts().length, 11)
    assert.lengthOf(ScriptedSocket.all, 1)

    // After the longest possible pause, the next attempt succeeds.
    await advance(15_000)
    await socket().succeed("Add", { count: 1 })
    assert.equal(await result, 1)
  })
})

describe("on a slow link", () => {
  it("a page keeps its socket while an answer takes half a minute, and a command's reply waits behind it", async () => {
    const { addWithoutUpdate, shown } = await openPage()
    const result = addWithoutUpdate("a")
    await trickle(splitLargeAnswer())
    assert.lengthOf(ScriptedSocket.all, 1)
    assert.lengthOf(shown.at(-1)!, largeText.length)
    await socket().succeed("Add", { count: 1 })
    assert.equal(await result, 1)
  })

  it("a page keeps its socket if a command has its reply, but its effect waits behind a large answer", async () => {
    const { add } = await openPage()
    const result = add("a")
    await advance()
    await socket().reply("Add", { count: 1 })
    // Without fragments, the page would wait only five seconds for query results that include the command.
    await trickle(splitLargeAnswer())
    await socket().state({}, { includes: true })
    assert.equal(await result, 1)
    assert.lengthOf(ScriptedSocket.all, 1)
  })

  it("a command whose upload takes a minute is sent once, if the server reports progress", async () => {
    const { add } = await openPage()
    const result = add(largeText)
    await trickle(Array.from({ length: 60 }, () => Fragments.empty))
    assert.lengthOf(listAddAttempts(), 1)
    await socket().succeed("Add", { count: 1 })
    assert.equal(await result, 1)
  })

  it("small commands whose upload holds up the pings for 15 seconds are sent once", async () => {
    const { addWithoutUpdate } = await openPage()
    socket().isFrozen = true
    const results = Array.from({ length: 5 }, (_, index) => addWithoutUpdate(String(index).repeat(1_000)))
    await advance()
    // No pong arrives, but every three seconds a reply does, which shows just as well that the server is
    // alive.
    for (const { id } of socket().requests("Add")) {
      await advance(3_000)
      await socket().deliver({ _tag: "Exit", requestId: id, exit: { _tag: "Success", value: { count: 1 } } })
      await socket().state({}, { includes: true })
    }
    assert.lengthOf(ScriptedSocket.all, 1)
    assert.deepEqual(await Promise.all(results), [1, 1, 1, 1, 1])
  })

  it("a page tolerates a minute of silence while a proxy buffers its upload, but not after the reply", async () => {
    const { add } = await openPage()
    const result = add(largeText)

    // The server sees nothing of the upload, and so reports no progress. The page allows the time that the
    // slowest supported link, at 3.5 kB a second, would need for it. That is more than two minutes.
    socket().isFrozen = true
    await advance(60_000)
    assert.lengthOf(listAddAttempts(), 1)
    await socket().succeed("Add", { count: 1 })
    assert.equal(await result, 1)

    // The reply has ended that allowance, so the missing pongs count again.
    await advance(leaveMillis)
    assert.lengthOf(ScriptedSocket.all, 2)
  })
})

describe("when a server stops answering", () => {
  it.each([
    // This server has reported progress once, so no proxy hides the upload, and only the ping timeout
    // applies.
    {
      when: "after the ping timeout",
      uploadBytes: 500_000,
      frames: [Fragments.empty],
      staysMillis: 4_000,
      leftMillis: leaveMillis
    },
    // This one never has. So the page first allows the ten seconds that the upload takes at 3.5 kB a second.
    {
      when: "after the time for the slowest link",
      uploadBytes: 35_000,
      frames: [],
      staysMillis: 10_000,
      leftMillis: 10_000 + leaveMillis
    }
  ])("a page leaves a server that freezes during an upload $when", async (testCase) => {
    const { frames, leftMillis, staysMillis, uploadBytes } = testCase
    const { add } = await openPage()
    void add("x".repeat(uploadBytes))
    await trickle(frames)
    await advance(staysMillis)
    assert.lengthOf(ScriptedSocket.all, 1)
    await advance(leftMillis - staysMillis)
    assert.lengthOf(ScriptedSocket.all, 2)
  })

  it("a page leaves a server that freezes in the middle of a large answer, and forgets its fragments", async () => {
    const { shown } = await openPage()
    await trickle(splitLargeAnswer().slice(0, 10))
    await advance(7_500)
    assert.lengthOf(ScriptedSocket.all, 2)
    await socket().answer("Cards", ["y"])
    assert.deepEqual(shown, ["x", "y"])
  })

  it("a command is sent again after 20 seconds if its server answers only pings", async () => {
    const { add } = await openPage()
    void add("a")
    await advance(19_000)
    assert.lengthOf(listAddAttempts(), 1)
    await advance(2_000)
    assert.lengthOf(listAddAttempts(), 2)
  })
})

describe("the timeout for opening a socket", () => {
  // The timeout for opening a socket starts at three seconds, and adapts to the link, up to twelve.
  it.each([4_000, 9_000])("a page connects over a link whose handshakes take %i ms", async (millis) => {
    const { shown } = await openPage()
    ScriptedSocket.openMillis = () => millis
    await dropSocket()
    await advance(30_000)
    assert.equal(socket().readyState, open)
    await socket().answer("Cards", ["y"])
    assert.deepEqual(shown, ["x", "y"])

    // The page remembers the longer timeout, so its next socket opens at the first attempt.
    const socketsBefore = ScriptedSocket.all.length
    await dropSocket()
    await advance(millis + 500)
    assert.lengthOf(ScriptedSocket.all, socketsBefore + 1)

    // After a denial, the page opens one socket to check its login, and one for the new user. Both get that
    // timeout too. When the second is open, the page drops the previous user's result.
    ScriptedSocket.login = "bob"
    await socket().deny("Cards", 401)
    await advance(2 * millis + 3_000)
    assert.equal(shown.at(-1), "loading")
  })

  it("on a fast link, a page waits three seconds for a server that never accepts, however often it tries", async () => {
    await openPage()
    // The page alternates between two servers. The second takes an hour to accept a socket.
    const hangingUrl = "wss://b/board"
    ScriptedSocket.openMillis = (url) => (url === hangingUrl ? 3_600_000 : 0)
    for (let round = 0; round < 3; round++) {
      // Five seconds on a working server reset the backoff.
      await advance(5_000)
      // `dropSocket` takes a second, so the checks come 2.9 and 4 seconds after the loss of the socket.
      await dropSocket()
      await advance(1_900)
      assert.include(socket(), { url: hangingUrl, readyState: connecting })
      await advance(1_100)
      assert.equal(socket().readyState, open)
    }
  })
})

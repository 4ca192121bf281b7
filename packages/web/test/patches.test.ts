/**
 * Tests `Patches`, which are pure functions. When the answer of a live query changes, the server sends a page
 * a _patch_ with only the _rows_ (array elements) that the page does not have yet. If that saves too little,
 * it sends the whole value.
 */
import { assert, it } from "vitest"
import { makeRng, type Rng } from "@effect-raft/testing/internal/Rng"
import * as Patches from "../src/internal/Patches.ts"
import { scaled } from "../../../tools/vitest/Scale.ts"

/**
 * Plays both sides for a page that has the answer `before`. Returns the `text` that the server sends for the
 * answer `after`, and the value that the page has `received` once it has applied that text.
 */
const send = (before: unknown, after: unknown) => {
  const text = Patches.render(Patches.toAnswer(before), Patches.toAnswer(after))
  // The text is a single field of an object: `"patch":…` or `"value":…`.
  const result = JSON.parse(`{${text}}`) as { readonly patch?: Patches.Patch; readonly value: unknown }
  return { text, received: Patches.apply(before, result.patch ?? result) }
}

/** A row whose JSON has about 80 characters, and contains the word "message" once. */
const toRow = (id: number) => ({ id, text: `message ${id}`.padEnd(60, ".") })
const listRows = (first: number, count: number) =>
  Array.from({ length: count }, (_, index) => toRow(first + index))

it.each([10, 1_000])("a patch for one changed row is about as long as one row, in a list of %i", (count) => {
  const before = listRows(0, count)
  const changes = {
    "a row enters at the start": [toRow(-1), ...before.slice(0, -1)],
    "a row enters at the end": [...before.slice(1), toRow(count)],
    "a row is replaced": before.with(5, toRow(-1)),
    "a row is removed": before.toSpliced(5, 1),
    "a row moves to the start": [before[5], ...before.toSpliced(5, 1)]
  }
  // Both bounds leave room for one row and the patch's own syntax, but not for a second row.
  for (const [change, after] of Object.entries(changes)) {
    assert.isBelow(send(before, after).text.length, 140, change)
    const nested = send({ n: 1, page: { rows: before } }, { n: 2, page: { rows: after } })
    assert.isBelow(nested.text.length, 200, change)
  }
})

// With compression, an attacker who can add rows and watch sizes could guess the secret digit by digit.
it("the size of a patch does not reveal how much of a new row matches an existing one", () => {
  const before = [...listRows(0, 10), { id: 10, text: "the secret is 4711" }]
  const sizes = ["0000", "4700", "4711"].map(
    (guess) => send(before, [...before, { id: 11, text: `the secret is ${guess}` }]).text.length
  )
  assert.equal(new Set(sizes).size, 1)
})

it("sockets with different previous answers each get only the rows that they lack", () => {
  const tenRows = Patches.toAnswer(listRows(0, 10))
  const elevenRows = Patches.toAnswer(listRows(0, 11))
  const twelveRows = Patches.toAnswer(listRows(0, 12))
  const countSentRows = (previous: Patches.Answer | undefined) =>
    Patches.render(previous, twelveRows).split("message").length - 1

  assert.equal(countSentRows(undefined), 12)
  assert.equal(countSentRows(tenRows), 2)
  assert.equal(countSentRows(elevenRows), 1)
  // This patch comes from the cache.
  assert.equal(countSentRows(tenRows), 2)
})

/**
 * Keys that could confuse a patch: the names of its own fields, `__proto__`, an integer, which JavaScript
 * moves to the front of an object, and a character that JSON must escape.
 */
const keys = ["a", "value", "rows", "__proto__", "1", '"']

/** The kinds of value that `drawJson` chooses from. Arrays are twice as likely as each of the others. */
const kinds = ["leaf", "object", "array", "array"] as const

/** Draws a value with up to `depth` levels above its leaves. There are few leaves, so rows often repeat. */
const drawJson = (rng: Rng, depth: number): unknown => {
  const kind = depth === 0 ? "leaf" : kinds[rng.below(kinds.length)]
  if (kind === "leaf")
    return rng.oneOf([null, 0, "", "😀", [], {}, toRow(rng.below(5)), toRow(rng.below(5)).text])
  if (kind === "object") {
    const chosenKeys = keys.filter(() => rng.happens(0.5))
    return Object.fromEntries(chosenKeys.map((key) => [key, drawJson(rng, depth - 1)]))
  }
  return Array.from({ length: rng.below(8) }, () => drawJson(rng, depth - 1))
}

/** Returns a value that is usually similar to `json`, without modifying that. */
const mutate = (rng: Rng, json: unknown): unknown => {
  if (rng.happens(0.1)) return drawJson(rng, 2)
  if (typeof json !== "object" || json === null) return json
  // Half of the rows just stay. Each of the others is removed, is repeated, or gets a new row before it.
  if (Array.isArray(json))
    return json.flatMap((row: unknown) =>
      rng.oneOf([[row], [row], [row], [], [row, row], [drawJson(rng, 1), row]])
    )
  return Object.fromEntries(Object.entries(json).map(([key, field]) => [key, mutate(rng, field)]))
}

it("after a random change, a page gets exactly the new answer, and its previous one is not modified", () => {
  const rng = makeRng("patches")
  let patches = 0
  for (let round = 0; round < scaled(2_000); round++) {
    const before = drawJson(rng, 3)
    const textBefore = JSON.stringify(before)
    const after = mutate(rng, before)
    const { received, text } = send(before, after)
    // Comparing the texts also compares the order of the keys.
    assert.equal(JSON.stringify(received), JSON.stringify(after))
    assert.equal(JSON.stringify(before), textBefore)
    if (text.startsWith('"patch"')) patches++
  }
  // Whole values would pass trivially, so more than a quarter of the rounds must have sent a patch.
  assert.isAbove(patches, scaled(500))
})

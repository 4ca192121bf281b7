import { assert, it } from "vitest"
import { makeRng, type Rng } from "@effect-raft/testing/internal/Rng"
import * as Patches from "../src/internal/Patches.ts"
import { scaled } from "../../../tools/vitest/Scale.ts"

/** What a socket gets for `after` if it has `before`, and what its page makes of that. */
const send = (before: unknown, after: unknown) => {
  const text = Patches.render(Patches.toAnswer(before), Patches.toAnswer(after))
  const result = JSON.parse(`{${text}}`) as { readonly patch?: Patches.Patch; readonly value: unknown }
  return { text, received: Patches.apply(before, result.patch ?? result) }
}

const toRow = (id: number) => ({ id, text: `message ${id}`.padEnd(60, ".") })
const listRows = (first: number, count: number) => Array.from({ length: count }, (_, at) => toRow(first + at))

it.each([10, 1_000])("a new row costs its own size, beside %i others", (count) => {
  const before = listRows(0, count)
  const changes = [
    [toRow(-1), ...before.slice(0, -1)],
    [...before.slice(1), toRow(count)],
    before.with(5, toRow(-1)),
    before.toSpliced(5, 1),
    [before[5], ...before.toSpliced(5, 1)]
  ]
  for (const after of changes) {
    assert.isBelow(send(before, after).text.length, 140)
    assert.isBelow(send({ n: 1, page: { rows: before } }, { n: 2, page: { rows: after } }).text.length, 200)
  }
})

it("the size of a patch does not tell how much of a row another one has guessed", () => {
  const before = [...listRows(0, 10), { id: 10, text: "the secret is 4711" }]
  const sizes = ["0000", "4700", "4711"].map(
    (guess) => send(before, [...before, { id: 11, text: `the secret is ${guess}` }]).text.length
  )
  assert.equal(new Set(sizes).size, 1)
})

it("each socket gets the patch for its own previous answer", () => {
  const [first, second, third] = [10, 11, 12].map((count) => Patches.toAnswer(listRows(0, count)))
  const texts = [undefined, first, second, first].map((previous) => Patches.render(previous, third!))
  assert.deepEqual(
    texts.map((text) => text.split("message").length - 1),
    [12, 2, 1, 2]
  )
})

const keys = ["a", "value", "rows", "__proto__", "1", '"']

const draw = (rng: Rng, depth: number): unknown => {
  const kind = depth === 0 ? 0 : rng.below(4)
  if (kind === 0) return rng.oneOf([null, 0, "", "😀", [], {}, toRow(rng.below(5)), toRow(rng.below(5)).text])
  if (kind === 1)
    return Object.fromEntries(keys.filter(() => rng.happens(0.5)).map((key) => [key, draw(rng, depth - 1)]))
  return Array.from({ length: rng.below(8) }, () => draw(rng, depth - 1))
}

const mutate = (rng: Rng, json: unknown): unknown => {
  if (rng.happens(0.1)) return draw(rng, 2)
  if (typeof json !== "object" || json === null) return json
  if (Array.isArray(json))
    return json.flatMap((row: unknown) =>
      rng.oneOf([[row], [row], [row], [], [row, row], [draw(rng, 1), row]])
    )
  return Object.fromEntries(Object.entries(json).map(([key, field]) => [key, mutate(rng, field)]))
}

it("a page gets exactly the new answer, whatever has changed", () => {
  const rng = makeRng("patches")
  let patches = 0
  for (let round = 0; round < scaled(2_000); round++) {
    const before = draw(rng, 3)
    const [unchanged, after] = [JSON.stringify(before), mutate(rng, before)]
    const { received, text } = send(before, after)
    assert.equal(JSON.stringify(received), JSON.stringify(after))
    assert.equal(JSON.stringify(before), unchanged)
    if (text.startsWith('"patch"')) patches++
  }
  assert.isAbove(patches, scaled(500))
})

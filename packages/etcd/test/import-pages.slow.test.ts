/**
 * Tests the requests with which an import reads etcd's keys, against a sorted array that answers as etcd
 * does.
 */
import { assert, it } from "@effect/vitest"
import * as ImportPages from "../src/internal/ImportPages.ts"

/** Makes the key with this number. Each character of a key stands for one byte. */
type MakeKey = (index: number) => string

/** Four bytes that look random. The factor is odd, so no two numbers give the same bytes. */
const hash = (index: number, encoding: "hex" | "latin1"): string => {
  const bytes = Buffer.allocUnsafe(4)
  bytes.writeInt32BE(Math.imul(index, 0x9e3779b1))
  return bytes.toString(encoding)
}

const value = new Uint8Array(100)
const toText = (bytes: Uint8Array) => Buffer.from(bytes).toString("latin1")

/** The number of the sorted `keys` that are below `key`. */
const countBelow = (keys: ReadonlyArray<string>, key: string): number => {
  let low = 0
  let high = keys.length
  while (low < high) {
    const middle = (low + high) >>> 1
    if (keys[middle]! < key) low = middle + 1
    else high = middle
  }
  return low
}

/**
 * Imports `total` keys, and checks that each is read once. Returns the number of requests, and how many keys
 * etcd has had to count for them.
 */
const readAll = (total: number, makeKey: MakeKey) => {
  const keys = Array.from({ length: total }, (_, index) => makeKey(index)).toSorted()
  let readKeys = 0
  let countedKeys = 0
  let requests = 0
  let page: ImportPages.Page | undefined = ImportPages.first
  while (page !== undefined) {
    const range = ImportPages.rangeOf(page)
    const rangeEnd = toText(range.range_end)
    const from = countBelow(keys, toText(range.key))
    const count = (rangeEnd === "\0" ? total : countBelow(keys, rangeEnd)) - from
    assert.strictEqual(from, readKeys)
    const kvs: Array<{ key: Uint8Array; value: Uint8Array }> = keys
      .slice(from, from + Math.min(count, page.limit))
      .map((key) => ({ key: Buffer.from(key, "latin1"), value }))
    readKeys += kvs.length
    countedKeys += count
    requests += 1
    page = ImportPages.next(page, { kvs, count, more: count > kvs.length })
  }
  assert.strictEqual(readKeys, total)
  return { countedKeys, requests }
}

const shapes: Record<string, MakeKey> = {
  "numbered keys": (index) => `orders/${String(index).padStart(9, "0")}`,
  "hexadecimal ids": (index) => `sessions/${hash(index, "hex")}`,
  "keys in many folders": (index) => `/registry/pods/team-${index % 300}/web-server-${index}`
}

for (const [shape, makeKey] of Object.entries(shapes))
  it(`an import of a million ${shape} makes etcd count each at most 20 times, in at most 300 requests`, () => {
    // A million keys fill 100 pages. If no range had an end, etcd would count each key 50 times on average.
    const { countedKeys, requests } = readAll(1_000_000, makeKey)

    assert.isAtMost(countedKeys, 20_000_000)
    assert.isAtMost(requests, 300)
  })

it("an import reads each binary key once, even where the prefixes end in the lowest or the highest byte", () => {
  const prefixes = ["\0", "\0\0", "a\xff", "a\xff\xff", "b", "\xff", "\xff\xff\xff"]

  // The first keys are the prefixes themselves. Each prefix has so many keys that its ranges are narrowed.
  readAll(420_000, (index) => prefixes[index % 7]! + (index < 7 ? "" : hash(index, "latin1")))
})

it("an import of a few thousand keys with a long prefix makes one request for each page", () => {
  // The pages have 16, 64, 256, 1,024 and the remaining keys.
  assert.strictEqual(readAll(5_000, shapes["keys in many folders"]!).requests, 5)
})

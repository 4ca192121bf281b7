/**
 * The table of idempotency keys, and the digest of a call. `@effect-raft/sqlite` tests clusters of both kinds
 * of machine.
 */
import { expect, it } from "@effect/vitest"
import * as Bytes from "effect/Bytes"
import * as Option from "effect/Option"
import * as Redacted from "effect/Redacted"
import * as Codecs from "../../../src/internal/machines/definition/Codecs.ts"
import * as ReplyCodec from "../../../src/internal/machines/definition/ReplyCodec.ts"
import * as IdempotencyKey from "../../../src/internal/machines/model/IdempotencyKey.ts"
import { KeyTable } from "../../../src/internal/machines/sessions/KeyTable.ts"
import { fromReason, QuotaExceeded, type RaftError } from "../../../src/RaftError.ts"
import { metaAt } from "../../../../../tests/support/fixtures/Meta.ts"
import { includesSlow } from "../../../../../tools/vitest/Scale.ts"

const mebibyte = 1024 * 1024
const replies = ReplyCodec.make({}, Codecs.binary)

/** "new", "repeated", or why the call fails. */
const send = (
  table: KeyTable,
  owner: string,
  key: number,
  reply: Uint8Array = new Uint8Array(1024),
  uptimeMillis = 0
) => {
  const call = IdempotencyKey.toCall({ key: `${key}`, digest: 1 }, { kind: "web", id: owner })
  const verdict = table.findReply(call)
  if (verdict !== undefined)
    return (replies.decode(verdict).value as RaftError | undefined)?.reason ?? "repeated"
  table.recordReply(call, { ...metaAt(1), uptimeMillis }, reply)
  return "new"
}

const restoreFrom = (source: KeyTable, table = new KeyTable()): KeyTable => {
  const { chunks, totals } = source.snapshot()
  const saved = Bytes.concat(Array.from(chunks))
  expect(saved.byteLength).toBe(totals?.savedBytes)
  table.restore(totals, saved)
  table.onRestored()
  return table
}

if (includesSlow)
  it("the upper half of the table is for light callers and small replies, and a full table evicts nothing", () => {
    const table = new KeyTable()
    for (let user = 0; user < 33; user++) send(table, `heavy${user}`, 0, new Uint8Array(1_000_000))
    let user = 0
    while (table.bytes < 32 * mebibyte) send(table, `light${user++}`, 0)
    expect(send(table, "heavy0", 1)).toMatchObject({ bound: "idempotencyKeys", limit: 32 * mebibyte })
    expect(send(table, "ann", 0, new Uint8Array(1025))).toBe("new")
    expect(send(table, "ann", 0)).toMatchObject({ _tag: "CommandFailed", isApplied: true })
    while (table.bytes < 64 * mebibyte) send(table, `light${user++}`, 0)
    expect(send(table, "bob", 0)).toMatchObject({ bound: "idempotencyKeys", limit: 64 * mebibyte })
    expect([send(table, "heavy0", 0), send(table, "light0", 0)]).toEqual(["repeated", "repeated"])
  })

it("keys expire after ten minutes, a bounded number at each entry", () => {
  const table = new KeyTable()
  for (let key = 0; key < 300; key++) send(table, "ann", key)
  table.expire(599_999)
  expect(send(table, "ann", 0)).toBe("repeated")
  table.expire(600_000)
  expect(send(table, "ann", 299)).toBe("repeated")
  table.expire(600_000)
  expect([table.bytes, table.snapshot().totals]).toEqual([0, undefined])
})

it("each key expires ten minutes after its own call, also on a node that has restored a snapshot", () => {
  const table = new KeyTable()
  for (const minute of [0, 5]) send(table, "ann", minute, new Uint8Array(1), minute * 60_000)
  expect(table.nextExpiryMillis).toBeLessThanOrEqual(600_000)
  table.expire(899_000)
  const restored = restoreFrom(table)
  expect([restored.bytes, send(restored, "ann", 5)]).toEqual([table.bytes, "repeated"])
  expect(restored.nextExpiryMillis).toBeLessThanOrEqual(900_000)
  restored.expire(900_000)
  expect(restored.bytes).toBe(0)
})

it("a caller gets back the allowance of the keys that have expired, and no more", () => {
  const table = new KeyTable()
  const large = new Uint8Array(400_000)
  const isReplyKept = (key: number, uptimeMillis: number) => {
    table.expire(uptimeMillis)
    send(table, "ann", key, large, uptimeMillis)
    return send(table, "ann", key) === "repeated"
  }
  expect([isReplyKept(1, 0), isReplyKept(2, 60_000), isReplyKept(3, 60_000)]).toEqual([true, true, false])
  expect([isReplyKept(4, 600_000), isReplyKept(5, 600_000)]).toEqual([true, false])
})

it("whoever waits for a key is told once, whether its command runs later, has run, or is in a snapshot", () => {
  const [table, lagging] = [new KeyTable(), new KeyTable()]
  const caller = { kind: "web", id: "ann" } as const
  const told: Array<string> = []
  const wait = (at: KeyTable, name: string, key = "a") => at.watch(key, caller, () => told.push(name))
  wait(table, "early")
  const cancel = wait(table, "cancelled")
  cancel()
  wait(lagging, "lagging")
  wait(lagging, "unrelated", "b")
  expect(told).toEqual([])
  table.recordReply(IdempotencyKey.toCall({ key: "a", digest: 1 }, caller), metaAt(1), new Uint8Array(1))
  expect(told).toEqual(["early"])
  wait(table, "late")
  restoreFrom(table, lagging)
  expect(told).toEqual(["early", "late", "lagging"])
})

it.each([
  ["a web user", { kind: "web", id: "ann" }, mebibyte],
  ["a native client", { kind: "client", id: "shop" }, 24 * mebibyte],
  ["the node's own process", undefined, 24 * mebibyte]
] as const)("%s is warned once at half of its share, and refused at its end", (_, caller, shareBytes) => {
  const table = new KeyTable()
  const warnedAt: Array<number> = []
  for (let key = 0; ; key++) {
    const call = IdempotencyKey.toCall({ key: `${key}`, digest: 1 }, caller)
    if (table.findReply(call) !== undefined) break
    if (table.recordReply(call, metaAt(1), new Uint8Array(1024))) warnedAt.push(table.bytes / shareBytes)
  }
  expect(warnedAt).toEqual([expect.closeTo(0.5)])
  expect(table.bytes / shareBytes).toBeCloseTo(1)
})

it("a full quota of the machine leaves the key unused", () => {
  const table = new KeyTable()
  send(
    table,
    "ann",
    0,
    replies.encode({ isError: true, value: fromReason(new QuotaExceeded({ resource: "disk" })) })
  )
  expect(send(table, "ann", 0)).toBe("new")
})

it("the digest tells values apart, but not the order of fields or a field that is undefined", () => {
  const digest = (value: unknown) => IdempotencyKey.digestCall("Shop", "Buy", { value })
  expect(digest({ a: 1, b: 2 })).toBe(digest({ b: 2, c: undefined, a: 1 }))
  expect(digest(1)).not.toBe(IdempotencyKey.digestCall("Shop", "Sell", { value: 1 }))
  const values = [1, 2].flatMap((n) => [
    n,
    `${n}`,
    BigInt(n),
    new Date(n),
    Uint8Array.of(n),
    new Map([[0, n]]),
    new Set([n]),
    Option.some(n)
  ])
  expect(new Set(values.map(digest)).size).toBe(values.length)
})

it("two secrets give one digest, wherever they are in the payload", () => {
  const digest = (text: string) => {
    const secret = Redacted.make(text)
    const nested = [{ secret }, Option.some(secret), new Map([[secret, secret]]), new Set([secret])]
    return IdempotencyKey.digestCall("Shop", "SetPassword", { secret, nested })
  }
  expect(digest("summer")).toBe(digest("a much longer password"))
})

it.each([
  ["", 1],
  ["é", 1],
  ["a", Number.NaN],
  ["a", -1],
  [`${"a".repeat(36)}\t07`, 0],
  [`${"a".repeat(36)}\t`, 0],
  [`${"a".repeat(35)}\t7`, 0]
])("a forged header with the key %j and the digest %d is invalid", (key, digest) => {
  const call = IdempotencyKey.toCall({ key, digest }, { kind: "web", id: "ann" })
  expect(IdempotencyKey.validate(call)).toContain("expected")
})

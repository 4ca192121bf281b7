/**
 * Tests the table of idempotency keys without a node, and the _digest_, a hash that tells a retry from
 * another call with the same key. `@effect-raft/sqlite` tests keys in clusters, with both kinds of state
 * machine.
 *
 * The table keeps each key with the reply to its first call for ten minutes. The keys of one caller may take
 * only its _share_: 1 MiB for a web user, and 24 MiB for a native client. The table holds 64 MiB. Once it is
 * half full, it accepts keys only from _light_ callers, which use less than 4 KiB, and keeps only replies of
 * up to 1 KiB.
 */
import { describe, expect, it } from "@effect/vitest"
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
const minuteMillis = 60_000
const retentionMillis = 10 * minuteMillis
/** The index and times of an arbitrary log entry. */
const entryMeta = metaAt(1)
const replies = ReplyCodec.make({}, Codecs.binary)

interface WebCommand {
  readonly user: string
  readonly key: number
  readonly reply?: Uint8Array
  readonly uptimeMillis?: number
}

/**
 * Sends the command of a web user through the table, as a replica does, at the time `uptimeMillis`. Returns
 * "new" if the command runs, in which case `reply` is its reply. Returns "repeated" if the call gets an
 * earlier reply, and otherwise the reason why it fails.
 */
const send = (table: KeyTable, { user, key, reply = new Uint8Array(1024), uptimeMillis = 0 }: WebCommand) => {
  const call = IdempotencyKey.toCall({ key: `${key}`, digest: 1 }, { kind: "web", id: user })
  const answer = table.findReply(call)
  if (answer === undefined) {
    table.recordReply(call, { ...entryMeta, uptimeMillis }, reply)
    return "new"
  }
  const error = replies.decode(answer).value as RaftError | undefined
  return error?.reason ?? "repeated"
}

/** Restores a snapshot of `source` into `table`, and checks that the snapshot has the size that it states. */
const restoreFrom = (source: KeyTable, table = new KeyTable()): KeyTable => {
  const { chunks, totals } = source.snapshot()
  const saved = Bytes.concat(Array.from(chunks))
  expect(saved.byteLength).toBe(totals?.savedBytes)
  table.restore(totals, saved)
  table.onRestored()
  return table
}

/** The digest of a call of the command `Buy` that has this value in its payload. */
const digestOfBuy = (value: unknown) => IdempotencyKey.digestCall("Shop", "Buy", { value })

describe("the table's limits", () => {
  if (includesSlow)
    it("the upper half of the table is for light callers and small replies, and a full table evicts nothing", () => {
      const table = new KeyTable()
      let lightUserCount = 0
      const fillWithLightUsers = (untilBytes: number) => {
        while (table.bytes < untilBytes) {
          send(table, { user: `light${lightUserCount}`, key: 0 })
          lightUserCount += 1
        }
      }

      // 33 heavy users fill 31.5 MiB, which is almost half of the table, each within its share, and light
      // users fill the rest of that half.
      for (let heavy = 0; heavy < 33; heavy++)
        send(table, { user: `heavy${heavy}`, key: 0, reply: new Uint8Array(1_000_000) })
      fillWithLightUsers(32 * mebibyte)
      expect(send(table, { user: "heavy0", key: 1 })).toMatchObject({
        bound: "idempotencyKeys",
        limit: 32 * mebibyte
      })

      // A light user's command runs. But its reply is one byte too large to be kept, so a retry gets an
      // error.
      expect(send(table, { user: "ann", key: 0, reply: new Uint8Array(1025) })).toBe("new")
      expect(send(table, { user: "ann", key: 0 })).toMatchObject({ _tag: "CommandFailed", isApplied: true })

      // A full table refuses even a new user, and still has the oldest keys.
      fillWithLightUsers(64 * mebibyte)
      expect(send(table, { user: "bob", key: 0 })).toMatchObject({
        bound: "idempotencyKeys",
        limit: 64 * mebibyte
      })
      expect(send(table, { user: "heavy0", key: 0 })).toBe("repeated")
      expect(send(table, { user: "light0", key: 0 })).toBe("repeated")
    })

  it.each([
    { who: "a web user", caller: { kind: "web", id: "ann" }, shareBytes: mebibyte },
    { who: "a native client", caller: { kind: "client", id: "shop" }, shareBytes: 24 * mebibyte },
    { who: "the node's own process", caller: undefined, shareBytes: 24 * mebibyte }
  ] as const)(
    "$who causes one warning at half of its share, and is refused when the share is full",
    ({ caller, shareBytes }) => {
      const table = new KeyTable()
      /** How full the share was at each warning, from 0 to 1. */
      const warnedAt: Array<number> = []
      // Each call has a new key, so `findReply` answers only to refuse it.
      for (let key = 0; ; key++) {
        const call = IdempotencyKey.toCall({ key: `${key}`, digest: 1 }, caller)
        if (table.findReply(call) !== undefined) break
        const needsWarning = table.recordReply(call, entryMeta, new Uint8Array(1024))
        if (needsWarning) warnedAt.push(table.bytes / shareBytes)
      }
      expect(warnedAt).toEqual([expect.closeTo(0.5)])
      expect(table.bytes / shareBytes).toBeCloseTo(1)
    }
  )
})

describe("the expiry of keys", () => {
  it("keys expire after ten minutes, but only a bounded number of them are removed at once", () => {
    const table = new KeyTable()
    // One call of `expire` removes at most 256 keys, so these need two.
    for (let key = 0; key < 300; key++) send(table, { user: "ann", key })
    table.expire(retentionMillis - 1)
    expect(send(table, { user: "ann", key: 0 })).toBe("repeated")
    table.expire(retentionMillis)
    expect(send(table, { user: "ann", key: 299 })).toBe("repeated")
    table.expire(retentionMillis)
    expect(table.bytes).toBe(0)
    expect(table.snapshot().totals).toBeUndefined()
  })

  it("each key expires ten minutes after its own call, also on a node that has restored a snapshot", () => {
    const table = new KeyTable()
    // Key 0 is used at minute 0, and key 5 at minute 5.
    for (const minute of [0, 5])
      send(table, { user: "ann", key: minute, reply: new Uint8Array(1), uptimeMillis: minute * minuteMillis })
    const secondExpiryMillis = 5 * minuteMillis + retentionMillis
    // A replica calls `expire` only from `nextExpiryMillis` on, so that may be early, but never late.
    expect(table.nextExpiryMillis).toBeLessThanOrEqual(retentionMillis)
    table.expire(secondExpiryMillis - 1_000)

    const restored = restoreFrom(table)
    expect(restored.bytes).toBe(table.bytes)
    expect(send(restored, { user: "ann", key: 5 })).toBe("repeated")
    expect(restored.nextExpiryMillis).toBeLessThanOrEqual(secondExpiryMillis)
    restored.expire(secondExpiryMillis)
    expect(restored.bytes).toBe(0)
  })

  it("a caller gets back the space of the keys that have expired, and no more", () => {
    const table = new KeyTable()
    // Two of these replies fit into a web user's share.
    const largeReply = new Uint8Array(400_000)
    /**
     * Sends a command with a large reply, after expiring the old keys. Returns whether a retry gets that
     * reply.
     */
    const sendAndRetry = ({ key, uptimeMillis }: { key: number; uptimeMillis: number }) => {
      table.expire(uptimeMillis)
      send(table, { user: "ann", key, reply: largeReply, uptimeMillis })
      return send(table, { user: "ann", key }) === "repeated"
    }
    expect(sendAndRetry({ key: 1, uptimeMillis: 0 })).toBe(true)
    expect(sendAndRetry({ key: 2, uptimeMillis: minuteMillis })).toBe(true)
    expect(sendAndRetry({ key: 3, uptimeMillis: minuteMillis })).toBe(false)

    // Only key 1 has expired now, which makes space for one reply.
    expect(sendAndRetry({ key: 4, uptimeMillis: retentionMillis })).toBe(true)
    expect(sendAndRetry({ key: 5, uptimeMillis: retentionMillis })).toBe(false)
  })
})

describe("the use of a key", () => {
  it("whoever waits for a key is told once, whether its command runs later, has run, or is in a snapshot", () => {
    const table = new KeyTable()
    // The table of a node that gets the command only through a snapshot.
    const lagging = new KeyTable()
    const caller = { kind: "web", id: "ann" } as const
    const told: Array<string> = []
    const wait = (watched: KeyTable, { waiter, key }: { waiter: string; key: string }) =>
      watched.watch(key, caller, () => told.push(waiter))
    wait(table, { waiter: "early", key: "a" })
    const cancel = wait(table, { waiter: "cancelled", key: "a" })
    cancel()
    wait(lagging, { waiter: "lagging", key: "a" })
    wait(lagging, { waiter: "unrelated", key: "b" })
    expect(told).toEqual([])

    table.recordReply(IdempotencyKey.toCall({ key: "a", digest: 1 }, caller), entryMeta, new Uint8Array(1))
    expect(told).toEqual(["early"])

    wait(table, { waiter: "late", key: "a" })
    restoreFrom(table, lagging)
    expect(told).toEqual(["early", "late", "lagging"])
  })

  it("a command that the state machine's quota refuses leaves its key unused, so that a retry runs", () => {
    const table = new KeyTable()
    const refusal = replies.encode({
      isError: true,
      value: fromReason(new QuotaExceeded({ resource: "disk" }))
    })
    send(table, { user: "ann", key: 0, reply: refusal })
    expect(send(table, { user: "ann", key: 0 })).toBe("new")
  })
})

describe("digests", () => {
  it("the digest ignores the order of fields, and a field that is undefined", () => {
    expect(digestOfBuy({ a: 1, b: 2 })).toBe(digestOfBuy({ b: 2, c: undefined, a: 1 }))
  })

  it("the digest differs between commands, between values, and between the types of values", () => {
    expect(digestOfBuy(1)).not.toBe(IdempotencyKey.digestCall("Shop", "Sell", { value: 1 }))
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
    expect(new Set(values.map(digestOfBuy)).size).toBe(values.length)
  })

  // The digest is stored in the log, where it would let a reader test guessed passwords.
  it("the digest does not depend on Redacted values, wherever they are in the payload", () => {
    const digest = (text: string) => {
      const secret = Redacted.make(text)
      const nested = [{ secret }, Option.some(secret), new Map([[secret, secret]]), new Set([secret])]
      return IdempotencyKey.digestCall("Shop", "SetPassword", { secret, nested })
    }
    expect(digest("summer")).toBe(digest("a much longer password"))
  })
})

describe("validation", () => {
  it.each([
    // A key must be printable ASCII, and not empty.
    { key: "", digest: 1 },
    { key: "é", digest: 1 },
    // A digest must be a natural number.
    { key: "a", digest: Number.NaN },
    { key: "a", digest: -1 },
    // A tab is allowed only in a web page's key: 36 characters, the tab, and a number without leading zeros.
    { key: `${"a".repeat(36)}\t07`, digest: 0 },
    { key: `${"a".repeat(36)}\t`, digest: 0 },
    { key: `${"a".repeat(35)}\t7`, digest: 0 }
  ])("a call with the key $key and the digest $digest is invalid", ({ key, digest }) => {
    const call = IdempotencyKey.toCall({ key, digest }, { kind: "web", id: "ann" })
    expect(IdempotencyKey.validate(call)).toContain("expected")
  })
})

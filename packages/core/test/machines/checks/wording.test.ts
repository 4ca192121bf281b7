/**
 * Tests that a release may reword an error without making its nodes differ from the others.
 *
 * Sessions and idempotency keys keep replies for retries, and are part of the state whose digest (hash) the
 * nodes compare. So two rules apply (see "What a digest covers" in docs/decisions/start-check.md):
 *
 * - Of a kept reply, the digest covers only the outcome, such as success or error.
 * - Every error of up to 1 KiB counts as 256 bytes towards the limits of sessions and keys. Otherwise two
 *   releases would reach a limit at different commands.
 *
 * The first test runs a test cluster. The others call the tables of keys and sessions directly.
 */
import * as TestCluster from "@effect-raft/testing/internal/cluster/TestCluster"
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import { onVirtualTime } from "../../../../../tests/support/ClusterTest.ts"
import { KeyTable } from "../../../src/internal/machines/sessions/KeyTable.ts"
import { SessionTable } from "../../../src/internal/machines/sessions/SessionTable.ts"
import type { ApplyMeta } from "../../../src/internal/machines/model/ApplyMeta.ts"
import { toCall } from "../../../src/internal/machines/model/IdempotencyKey.ts"
import * as StateMachine from "../../../src/StateMachine.ts"

class SoldOut extends Schema.TaggedError<SoldOut>()("SoldOut", { message: Schema.String }) {}

/**
 * A release whose command `Buy` fails with `message`, or succeeds if there is none. It never changes the
 * state, so two releases differ only in their replies.
 */
const shopWith = (message?: string) => {
  class Shop extends StateMachine.Service<Shop>()("test/Shop", {
    state: Schema.Int,
    initial: 0,
    commands: {
      Buy: {
        payload: { item: Schema.String },
        error: SoldOut,
        apply: (state) => (message === undefined ? { state } : { error: new SoldOut({ message }) })
      }
    }
  }) {}
  return Shop
}

it.effect.each([
  ["rewords an error keeps running", "Sorry, we have sold out", "Follower"],
  ["succeeds where the others fail is stopped", undefined, "Shutdown"]
] as const)("a node that %s", ([title, editedMessage, expectedRole]) =>
  onVirtualTime(
    title,
    Effect.gen(function* () {
      const Shop = shopWith("Sold out")
      const Edited = shopWith(editedMessage)
      const options = {
        size: 3,
        seed: "1",
        // The test cluster would otherwise fail the test at the first different reply.
        isDeterministic: false,
        config: { consistencyCheckIntervalMillis: 500 }
      }
      const cluster = yield* TestCluster.make(Shop, options, (nodeId) => (nodeId === "n3" ? Edited : Shop))
      // The stop of n3 must not fail the test. This text is part of the message of `StateDiverged`.
      cluster.testbed.failures.expect(({ detail }) => detail.includes("changed release of effect-raft"))
      yield* cluster.advance("1 second")

      // With an idempotency key, each node keeps its own reply.
      const buy = cluster.at("n1").Buy({ item: "tea" }, { idempotencyKey: crypto.randomUUID() })
      const error = yield* Effect.flip(buy)
      assert.strictEqual(error.message, "Sold out")

      // Meanwhile the nodes compare their digests.
      yield* cluster.advance("3 seconds")
      assert.strictEqual((yield* cluster.node("n3").status).role, expectedRole)
    })
  )
)

/** The log entry at which everything below is applied. It also identifies the session that it opens. */
const entry = { index: 1, term: 1, uptimeMillis: 0, timestampMillis: 0, termStartMillis: 0 } as ApplyMeta

// Encoded replies of a given length. The first byte of a reply is 1 for an error, and 0 for a success.
const errorOf = (bytes: number) => new Uint8Array(bytes).fill(1)
const successOf = (bytes: number) => new Uint8Array(bytes)

it("the length of an error decides how many keys a caller can use only if it is above 1 KiB", () => {
  /** Records `reply` under new keys until the table refuses one, and returns how many it has taken. */
  const countKeysUntilFull = (reply: Uint8Array) => {
    const keys = new KeyTable()
    const call = (count: number) => toCall({ key: String(count), digest: 0 }, { kind: "web", id: "ann" })
    let count = 0
    // For a new key, `findReply` returns something only if it refuses the call.
    while (keys.findReply(call(count)) === undefined) {
      keys.recordReply(call(count), entry, reply)
      count += 1
    }
    return count
  }
  assert.strictEqual(countKeysUntilFull(errorOf(10)), countKeysUntilFull(errorOf(1024)))
  assert.isBelow(countKeysUntilFull(errorOf(1025)), countKeysUntilFull(errorOf(1024)))
})

it("the length of an error of up to 1 KiB neither decides when a session is full, nor changes its digest", () => {
  /**
   * Records `reply` for new commands until the session refuses one. Returns how many it has taken, and what
   * the digest covers of the session.
   */
  const fillSession = (reply: Uint8Array) => {
    const sessions = new SessionTable()
    const limits = { timeoutMillis: 1000, maxReplies: 1000, maxReplyBytes: 2048 }
    sessions.applyRecord({ _tag: "Open", limits, maxSessions: 1 }, entry)
    const command = (sequence: number) =>
      ({ _tag: "Command", session: entry, sequence, acknowledgedBelow: 0 }) as const
    let count = 0
    while (sessions.findAnswer(command(count), entry) === undefined) {
      sessions.recordReply(command(count), entry, reply)
      count += 1
    }
    return { count, outcomes: sessions.outcomes() }
  }
  assert.deepStrictEqual(fillSession(errorOf(10)), fillSession(errorOf(1024)))
  // These two replies count as the same size, so only their outcomes can make the difference.
  assert.notDeepEqual(fillSession(errorOf(256)), fillSession(successOf(256)))
})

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
 * The first two tests run a test cluster on virtual time. The others call the tables of keys and sessions
 * directly.
 */
import * as TestCluster from "@effect-raft/testing/internal/cluster/TestCluster"
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import { onVirtualTime } from "../../../../../tests/support/ClusterTest.ts"
import { KeyTable } from "../../../src/internal/machines/sessions/KeyTable.ts"
import { SessionTable } from "../../../src/internal/machines/sessions/SessionTable.ts"
import type { ApplyMeta } from "../../../src/internal/machines/model/ApplyMeta.ts"
import { toCall } from "../../../src/internal/machines/model/IdempotencyKey.ts"
import { LogIndex } from "../../../src/internal/raft/model/LogIndex.ts"
import { Term } from "../../../src/internal/raft/model/Term.ts"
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

/** Starts a cluster in which `Buy` fails with "Sold out", except on the follower n3, which runs `Edited`. */
const startWithEditedFollower = Effect.fnUntraced(function* (Edited: ReturnType<typeof shopWith>) {
  const Shop = shopWith("Sold out")
  const options = {
    size: 3,
    seed: "1",
    // The test cluster would otherwise fail the test at the first different reply.
    isDeterministic: false,
    config: { consistencyCheckIntervalMillis: 500 }
  }
  const cluster = yield* TestCluster.make(Shop, options, (nodeId) => (nodeId === "n3" ? Edited : Shop))
  yield* cluster.advance("1 second")
  assert.notStrictEqual(yield* cluster.awaitLeader(), "n3", "the seed must make another node the leader")
  return cluster
})

/** Sends one `Buy` to n1, which refuses it. The idempotency key makes each node keep its own reply. */
const buyInVain = Effect.fnUntraced(function* (cluster: TestCluster.ClusterOf<ReturnType<typeof shopWith>>) {
  const buy = cluster.at("n1").Buy({ item: "tea" }, { idempotencyKey: crypto.randomUUID() })
  const error = yield* Effect.flip(buy)
  assert.strictEqual(error.message, "Sold out")
})

/** Long enough for the nodes to compare their digests several times. */
const severalChecks = "3 seconds"

describe("a follower with another release", () => {
  it.effect("keeps running if it rewords an error", () =>
    onVirtualTime(
      "rewords an error keeps running",
      Effect.gen(function* () {
        const cluster = yield* startWithEditedFollower(shopWith("Sorry, we have sold out"))
        yield* buyInVain(cluster)
        yield* cluster.advance(severalChecks)
        assert.strictEqual((yield* cluster.node("n3").status).role, "Follower")
      })
    )
  )

  it.effect("stops if it succeeds where the others fail", () =>
    onVirtualTime(
      "succeeds where the others fail is stopped",
      Effect.gen(function* () {
        const ShopThatSucceeds = shopWith(undefined)
        const cluster = yield* startWithEditedFollower(ShopThatSucceeds)
        // A node that stops fails the test, unless that is expected.
        cluster.testbed.failures.expect(({ detail }) =>
          detail.startsWith("n3 stopped on its own with StateDiverged")
        )
        yield* buyInVain(cluster)
        yield* cluster.advance(severalChecks)
        assert.strictEqual((yield* cluster.node("n3").status).role, "Shutdown")
      })
    )
  )
})

/** A session's id is the index and term of the log entry that has opened it. */
const sessionId = { index: LogIndex.make(1), term: Term.make(1) }

/** The metadata with which everything below is applied. It has only the fields that the tables read. */
const meta = { ...sessionId, uptimeMillis: 0, timestampMillis: 0, termStartMillis: 0 } as ApplyMeta

// Encoded replies of a given length. The first byte of a reply is 1 for an error, and 0 for a success.
const errorOf = (bytes: number) => new Uint8Array(bytes).fill(1)
const successOf = (bytes: number) => new Uint8Array(bytes)

describe("the table of idempotency keys", () => {
  /** Records `reply` under new keys until the table refuses one, and returns how many it has taken. */
  const countKeysUntilFull = (reply: Uint8Array) => {
    const keys = new KeyTable()
    const call = (count: number) => toCall({ key: String(count), digest: 0 }, { kind: "web", id: "ann" })
    let count = 0
    // For a new key, `findReply` returns something only if it refuses the call.
    while (keys.findReply(call(count)) === undefined) {
      keys.recordReply(call(count), meta, reply)
      count += 1
    }
    return count
  }

  it("holds as many errors of 1 KiB as of 10 bytes", () => {
    assert.strictEqual(countKeysUntilFull(errorOf(10)), countKeysUntilFull(errorOf(1024)))
  })

  it("holds fewer errors if they are longer than 1 KiB", () => {
    assert.isBelow(countKeysUntilFull(errorOf(1025)), countKeysUntilFull(errorOf(1024)))
  })
})

describe("a session", () => {
  /**
   * Records `reply` for new commands until the session refuses one. Returns how many it has taken, and what
   * the digest covers of the session.
   */
  const fillSession = (reply: Uint8Array) => {
    const sessions = new SessionTable()
    const limits = { timeoutMillis: 1000, maxReplies: 1000, maxReplyBytes: 2048 }
    sessions.applyRecord({ _tag: "Open", limits, maxSessions: 1 }, meta)
    const command = (sequence: number) =>
      ({ _tag: "Command", session: sessionId, sequence, acknowledgedBelow: 0 }) as const
    let count = 0
    while (sessions.findAnswer(command(count), meta) === undefined) {
      sessions.recordReply(command(count), meta, reply)
      count += 1
    }
    return { count, outcomes: sessions.outcomes() }
  }

  it("holds as many errors of 1 KiB as of 10 bytes, and has the same digest with both", () => {
    assert.deepStrictEqual(fillSession(errorOf(10)), fillSession(errorOf(1024)))
  })

  it("has a different digest with errors than with successes", () => {
    // Both replies count as 256 bytes, so only their outcomes can make the difference.
    assert.notDeepEqual(fillSession(errorOf(256)).outcomes, fillSession(successOf(256)).outcomes)
  })
})

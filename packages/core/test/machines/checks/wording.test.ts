/** Nodes whose replies differ only in their words have the same state, and make the same decisions. */
import * as TestCluster from "@effect-raft/testing/internal/cluster/TestCluster"
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import { virtually } from "../../../../../tests/support/ClusterTest.ts"
import { KeyTable } from "../../../src/internal/machines/sessions/KeyTable.ts"
import { SessionTable } from "../../../src/internal/machines/sessions/SessionTable.ts"
import type { ApplyMeta } from "../../../src/internal/machines/model/ApplyMeta.ts"
import { toCall } from "../../../src/internal/machines/model/IdempotencyKey.ts"
import * as StateMachine from "../../../src/StateMachine.ts"

class SoldOut extends Schema.TaggedError<SoldOut>()("SoldOut", { message: Schema.String }) {}

/** Without a message, the command succeeds. It never changes the state. */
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
] as const)("a node that %s", ([title, message, role]) =>
  virtually(
    title,
    Effect.gen(function* () {
      const [Shop, Edited] = [shopWith("Sold out"), shopWith(message)]
      const options = {
        size: 3,
        seed: "1",
        isDeterministic: false,
        config: { consistencyCheckIntervalMillis: 500 }
      }
      const cluster = yield* TestCluster.make(Shop, options, (nodeId) => (nodeId === "n3" ? Edited : Shop))
      cluster.testbed.failures.expect(({ detail }) => detail.includes("changed release of effect-raft"))
      yield* cluster.advance("1 second")
      assert.strictEqual(
        (yield* Effect.flip(cluster.at("n1").Buy({ item: "tea" }, { idempotencyKey: crypto.randomUUID() })))
          .message,
        "Sold out"
      )
      yield* cluster.advance("3 seconds")
      assert.strictEqual((yield* cluster.node("n3").status).role, role)
    })
  )
)

const at = { index: 1, term: 1, uptimeMillis: 0, timestampMillis: 0, termStartMillis: 0 } as ApplyMeta
const errorOf = (bytes: number) => new Uint8Array(bytes).fill(1)

it("the length of an ordinary error does not decide when a caller's keys are full", () => {
  const fill = (reply: Uint8Array) => {
    const keys = new KeyTable()
    const call = (count: number) => toCall({ key: String(count), digest: 0 }, { kind: "web", id: "ann" })
    let count = 0
    while (keys.findReply(call(count)) === undefined) keys.recordReply(call(count++), at, reply)
    return count
  }
  assert.strictEqual(fill(errorOf(10)), fill(errorOf(1024)))
  assert.isBelow(fill(errorOf(1025)), fill(errorOf(1024)))
})

it("an error's length neither decides when a session is full, nor changes its digest", () => {
  const fill = (reply: Uint8Array) => {
    const sessions = new SessionTable()
    const limits = { timeoutMillis: 1000, maxReplies: 1000, maxReplyBytes: 2048 }
    sessions.applyRecord({ _tag: "Open", limits, maxSessions: 1 }, at)
    const command = (sequence: number) =>
      ({ _tag: "Command", session: at, sequence, acknowledgedBelow: 0 }) as const
    let count = 0
    while (sessions.findAnswer(command(count), at) === undefined)
      sessions.recordReply(command(count++), at, reply)
    return [count, sessions.outcomes()]
  }
  assert.deepStrictEqual(fill(errorOf(10)), fill(errorOf(1024)))
  assert.notDeepEqual(fill(errorOf(256)), fill(new Uint8Array(256)))
})

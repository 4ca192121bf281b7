/**
 * Raft carries the machines' messages, snapshot sections and identity fields unread, so the machines must
 * validate them.
 */
import * as Build from "@effect-raft/scripted/Build"
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as MessageCodec from "../../../src/internal/raft/wire/MessageCodec.ts"
import * as PeerMessage from "../../../src/internal/machines/model/PeerMessage.ts"
import { clusterTest } from "../../../../../tests/support/ClusterTest.ts"
import { LogIndex } from "../../../src/internal/raft/model/LogIndex.ts"
import { sample } from "../../../../../tools/vitest/Scale.ts"

clusterTest("a member's message that the machines cannot decode is dropped", { size: 3 }, (cluster) =>
  Effect.gen(function* () {
    const leader = yield* cluster.awaitLeader()
    const from = cluster.nodeIds.find((id) => id !== leader)!
    const valid = PeerMessage.encode({ _tag: "RequestCheck" })
    const { currentTerm: term } = cluster.state(leader)
    for (const payload of [new Uint8Array(0), valid.subarray(0, -1), new Uint8Array(100).fill(255)])
      cluster.network.inject(from, leader, { _tag: "ApplicationMessage", term, payload })
    yield* cluster.advance("100 millis")
    assert.isUndefined(cluster.local(leader).running.stopped())
  })
)

it("a snapshot with a field that could not be stored is a malformed message", () => {
  const decodeWith = (json: string) => {
    const snapshot = { ...Build.snapshot({ index: 10, term: 1 }), field: "abc" }
    const message = {
      _tag: "InstallSnapshot",
      term: snapshot.lastTerm,
      snapshot,
      sizeBytes: 1,
      offset: 0,
      data: new Uint8Array(1)
    } as const
    const bytes = Buffer.alloc(MessageCodec.encodedBytes(message))
    MessageCodec.encode(message, bytes, 0)
    bytes.write(json, bytes.indexOf('"abc"'))
    return MessageCodec.decode(bytes)._tag
  }
  assert.deepStrictEqual(["1e100", "1e999"].map(decodeWith), ["InstallSnapshot", "MalformedMessage"])
})

const section = { name: "test/Journal", version: 0, sessionBytes: 0, scheduleBytes: 0 }

for (const [what, fields] of sample(
  Object.entries({
    "sections that are no list": { machines: "none" },
    "a section without a version": { machines: [{ name: "test/Journal" }] },
    "tables that are larger than the snapshot": { machines: [{ ...section, sessionBytes: 1000 }] },
    "an upgrade after its last entry": { machines: [{ ...section, upgradeIndex: 1001 }] },
    "a removal after its last entry": { removed: [{ name: "test/Old", index: 1001 }] },
    "obsolete entries after its last one": { obsoleteIndex: LogIndex.make(1001) }
  })
))
  clusterTest(`a leader's snapshot with ${what} is not installed`, { size: 3 }, (cluster) =>
    Effect.gen(function* () {
      const leader = yield* cluster.awaitLeader()
      yield* cluster.at().Append({ text: "a" })
      const follower = cluster.nodeIds.find((id) => id !== leader)!
      const { currentTerm: term, membership } = cluster.state(leader)
      const snapshot = { ...Build.snapshot({ index: 1000, term }, { membership }), ...fields }
      const data = new Uint8Array(1)
      cluster.network.inject(leader, follower, {
        _tag: "InstallSnapshot",
        term,
        snapshot,
        sizeBytes: 1,
        offset: 0,
        data
      })
      yield* cluster.advance("100 millis")
      assert.isBelow(cluster.state(follower).commitIndex, 1000)
      assert.isUndefined(cluster.local(follower).running.stopped())
    })
  )

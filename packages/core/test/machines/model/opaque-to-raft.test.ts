/**
 * The Raft layer carries some data for the state machines without understanding it: their messages to peers,
 * and their fields in a snapshot's metadata. These tests check that invalid data of that kind is refused, and
 * stops no node.
 *
 * The cluster tests run real nodes on virtual time, and inject forged messages into the simulated network.
 * `clusterTest` uses the title as the seed.
 */
import * as Build from "@effect-raft/scripted/Build"
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as MessageCodec from "../../../src/internal/raft/wire/MessageCodec.ts"
import * as PeerMessage from "../../../src/internal/machines/model/PeerMessage.ts"
import { clusterTest } from "../../../../../tests/support/ClusterTest.ts"
import { LogIndex } from "../../../src/internal/raft/model/LogIndex.ts"
import { sample } from "../../../../../tools/vitest/Scale.ts"

clusterTest(
  "the leader keeps running if a peer's message for the state machines cannot be decoded",
  { size: 3 },
  (cluster) =>
    Effect.gen(function* () {
      const leader = yield* cluster.awaitLeader()
      const follower = cluster.nodeIds.find((id) => id !== leader)!
      const { currentTerm: term } = cluster.state(leader)
      const empty = new Uint8Array(0)
      const truncated = PeerMessage.encode({ _tag: "RequestCheck" }).subarray(0, -1)
      const garbage = new Uint8Array(100).fill(255)
      for (const payload of [empty, truncated, garbage])
        cluster.network.inject(follower, leader, { _tag: "ApplicationMessage", term, payload })
      yield* cluster.advance("100 millis")
      assert.isUndefined(cluster.local(leader).running.stopped())
    })
)

it("a snapshot whose metadata has an infinite number, which JSON cannot store, is a malformed message", () => {
  /**
   * Encodes a snapshot with an extra field, overwrites the five characters of that field's JSON value `"abc"`
   * with `json`, and returns the tag of what is decoded.
   */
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
  assert.strictEqual(decodeWith("1e100"), "InstallSnapshot")
  // `JSON.parse` reads this as `Infinity`.
  assert.strictEqual(decodeWith("1e999"), "MalformedMessage")
})

/** The last index of the forged snapshot, far beyond the cluster's log. */
const snapshotIndex = 1000

/**
 * A valid _section_, which describes one state machine's part of a snapshot. The sizes are those of its
 * _tables_: its sessions and its schedule.
 */
const section = { name: "test/Journal", version: 0, sessionBytes: 0, scheduleBytes: 0 }

/** Fields that make the metadata of the forged snapshot invalid. Its data is a single byte. */
const invalidFields = {
  "a string in place of its list of sections": { machines: "none" },
  "a section without a version": { machines: [{ name: "test/Journal" }] },
  "tables that are larger than the snapshot": { machines: [{ ...section, sessionBytes: 1000 }] },
  "an upgrade after its last entry": { machines: [{ ...section, upgradeIndex: snapshotIndex + 1 }] },
  "a removal after its last entry": { removed: [{ name: "test/Old", index: snapshotIndex + 1 }] },
  "an obsoleteIndex after its last entry": { obsoleteIndex: LogIndex.make(snapshotIndex + 1) }
}

// `sample` leaves out some cases in a quick run.
for (const [what, fields] of sample(Object.entries(invalidFields)))
  clusterTest(
    `a follower keeps running, and does not install a snapshot that has ${what}`,
    { size: 3 },
    (cluster) =>
      Effect.gen(function* () {
        const leader = yield* cluster.awaitLeader()
        yield* cluster.at().Append({ text: "a" })
        const follower = cluster.nodeIds.find((id) => id !== leader)!
        const { currentTerm: term, membership } = cluster.state(leader)
        const snapshot = { ...Build.snapshot({ index: snapshotIndex, term }, { membership }), ...fields }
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
        assert.isBelow(cluster.state(follower).commitIndex, snapshotIndex)
        assert.isUndefined(cluster.local(follower).running.stopped())
      })
  )

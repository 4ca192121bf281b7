/**
 * Tests what `SnapshotReceiver`, which writes a leader's snapshot to a follower's store, reports when the
 * snapshot is complete. The node drops its log on that report, so it must describe what is really stored. The
 * store is in memory, and the test supplies the chunks.
 */
import { assert, it } from "@effect/vitest"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import { constVoid } from "effect/Function"
import type { SnapshotMeta } from "../../../src/internal/raft/model/Snapshot.ts"
import * as RaftStorage from "../../../src/RaftStorage.ts"
import { ClusterName, GroupId } from "../../../src/internal/raft/model/NodeId.ts"
import * as SnapshotReceiver from "../../../src/internal/raft/snapshots/SnapshotReceiver.ts"
import * as Build from "../../support/consensus/Build.ts"
import { index } from "../../support/consensus/Harness.ts"

it.effect(
  "if the last chunk names another index than the first, the receiver reports the metadata that it has stored",
  () =>
    Effect.gen(function* () {
      const owner = { clusterName: ClusterName.make("test"), groupId: GroupId.make("default"), nodeId: "n1" }
      const storage = yield* RaftStorage.RaftStorage
      const { snapshots } = yield* storage.open(owner)
      const reported = yield* Deferred.make<SnapshotMeta>()
      const receiver = yield* SnapshotReceiver.make({
        store: snapshots,
        onReceived: ({ snapshot }) => {
          Deferred.doneUnsafe(reported, Effect.succeed(snapshot))
        },
        onArrival: () => Effect.void,
        onProgress: constVoid
      })
      yield* Effect.forkScoped(receiver.run)

      // The two halves of a snapshot have the same id, but the first says that it ends at 9, and the last at
      // 5.
      const first = Build.installSnapshot({ term: 2, last: { index: 9, term: 2 }, sizeBytes: 20, bytes: 10 })
      const last = { ...first, offset: 10, snapshot: { ...first.snapshot, lastIndex: index(5) } }
      for (const chunk of [first, last]) receiver.keep({ _tag: "KeepSnapshotChunk", from: "n2", chunk })
      const reportedMeta = yield* Deferred.await(reported)
      const stored = yield* snapshots.reader
      assert.deepStrictEqual(reportedMeta, stored?.meta)
    }).pipe(Effect.provide(RaftStorage.layerMemory))
)

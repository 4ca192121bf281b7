/** What the receiver tells the actor about a leader's snapshot. */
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

it.effect("the reported snapshot is the one on disk, although its last chunk names a different index", () =>
  Effect.gen(function* () {
    const owner = { clusterName: ClusterName.make("test"), groupId: GroupId.make("default"), nodeId: "n1" }
    const { snapshots } = yield* (yield* RaftStorage.RaftStorage).open(owner)
    const reported = yield* Deferred.make<SnapshotMeta>()
    const receiver = yield* SnapshotReceiver.make({
      store: snapshots,
      onReceived: ({ snapshot }) => void Deferred.doneUnsafe(reported, Effect.succeed(snapshot)),
      onArrival: () => Effect.void,
      onProgress: constVoid
    })
    yield* Effect.forkScoped(receiver.run)
    const first = Build.installSnapshot({ term: 2, last: { index: 9, term: 2 }, sizeBytes: 20, bytes: 10 })
    const last = { ...first, offset: 10, snapshot: { ...first.snapshot, lastIndex: index(5) } }
    for (const chunk of [first, last]) receiver.keep({ _tag: "KeepSnapshotChunk", from: "n2", chunk })
    assert.deepStrictEqual(yield* Deferred.await(reported), (yield* snapshots.reader)?.meta)
  }).pipe(Effect.provide(RaftStorage.layerMemory))
)

/**
 * Tests a node that is so far behind that it needs a snapshot, which for a SQL machine is a copy of the
 * leader's database. The node stores each such copy as a new _generation_ N of its files, `state.N.db`.
 *
 * The nodes and their files are real. The Vitest project `simulated-windows` also runs this test, with
 * Windows's restrictions on open files.
 */
import { RaftNode } from "@effect-raft/core"
import { expect, it } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as References from "effect/References"
import * as FileCluster from "../support/FileCluster.ts"
import { fileNamesOf, namesIn } from "../support/Files.ts"
import { FirstRelease } from "../support/Notes.ts"

/** The notes that each round adds. That is enough for several snapshots of the leader. */
const notesPerRound = 20

it.live("a node installs one snapshot after another, keeps serving, and removes its earlier databases", () =>
  Effect.gen(function* () {
    const cluster = yield* FileCluster.make(["n1"], { snapshotEveryEntries: 5, snapshotTrailingEntries: 0 })
    // `FirstRelease` is a SQL machine that counts its notes. n1 creates the cluster, and restarts so that it
    // may add n2.
    yield* cluster.start("n1", FirstRelease)
    const { Add } = Context.get(yield* cluster.start("n1", FirstRelease, { join: true }), FirstRelease)
    const leader = yield* cluster.leader
    const databaseFilesOfN2 = () =>
      namesIn(cluster.directoryOf("n2")).filter((name) => name.startsWith("state"))

    for (const round of [1, 2]) {
      // While n2 is away, the leader adds all notes but one, and removes the entries that n2 would need next.
      const { commitIndex } = yield* leader.status
      yield* Effect.replicateEffect(Add(), notesPerRound - 1)
      yield* FileCluster.waitUntil(leader.log, ({ baseIndex }) => baseIndex > commitIndex + 1)

      // n2 starts, and must end up with only the files of this round's generation. It gets the last note from
      // the log. The race ends the wait with n2's error if that node stops.
      const n2 = yield* cluster.start("n2", FirstRelease)
      if (round === 1) yield* leader.changeMembership({ _tag: "AddLearner", nodeId: "n2", address: "n2" })
      const countAfterCatchUp = Effect.gen(function* () {
        yield* FileCluster.waitUntil(
          Effect.sync(databaseFilesOfN2),
          (names) => names.join() === fileNamesOf(round).join()
        )
        yield* Add()
        return yield* Context.get(n2, FirstRelease).Count()
      })
      const count = yield* Effect.raceFirst(countAfterCatchUp, Context.get(n2, RaftNode.RaftNode).failure)
      expect(count).toBe(notesPerRound * round)

      // n2 stops once the leader has heard that it has caught up. Otherwise the leader would continue this
      // catch-up in the next round, with entries instead of a snapshot.
      yield* FileCluster.waitUntil(leader.status, ({ peers }) => peers[0]?.receiving === null)
      yield* cluster.stop("n2")
    }
  }).pipe(Effect.provideService(References.MinimumLogLevel, "None"))
)

/** A node with real files gets the leader's database. This also runs on the simulated Windows. */
import { RaftNode } from "@effect-raft/core"
import { expect, it } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as References from "effect/References"
import * as FileCluster from "../support/FileCluster.ts"
import { filesOf, namesIn } from "../support/Files.ts"
import { First } from "../support/Notes.ts"

it.live("a node installs one snapshot after another, keeps serving, and removes its earlier databases", () =>
  Effect.gen(function* () {
    const cluster = yield* FileCluster.make(["n1"], { snapshotEveryEntries: 5, snapshotTrailingEntries: 0 })
    const { Add } = Context.get(yield* cluster.start("n1", First), First)
    const leader = yield* cluster.leader
    for (const round of [1, 2]) {
      const { commitIndex } = yield* leader.status
      yield* Effect.replicateEffect(Add(), 19)
      yield* FileCluster.waitUntil(leader.log, ({ baseIndex }) => baseIndex > commitIndex + 1)
      const services = yield* cluster.start("n2", First)
      if (round === 1) yield* leader.changeMembership({ _tag: "AddLearner", nodeId: "n2", address: "n2" })
      const listFiles = () => namesIn(cluster.directoryOf("n2")).filter((name) => name.startsWith("state"))
      const count = FileCluster.waitUntil(
        Effect.sync(listFiles),
        (names) => names.join() === filesOf(round).join()
      ).pipe(Effect.andThen(Add()), Effect.andThen(Context.get(services, First).Count()))
      expect(yield* Effect.raceFirst(count, Context.get(services, RaftNode.RaftNode).failure)).toBe(
        20 * round
      )
      // A leader that has not yet heard that the catch-up is over would continue it, with entries.
      yield* FileCluster.waitUntil(leader.status, ({ peers }) => peers[0]?.receiving === null)
      yield* cluster.stop("n2")
    }
  }).pipe(Effect.provideService(References.MinimumLogLevel, "None"))
)

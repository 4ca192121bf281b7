/**
 * Tests the archive of a state with a field that its Schema lacks. The node runs on virtual time in a
 * `TestCluster`, because `RaftTest` would fail the command that stores the field.
 */
import * as StateMachine from "@effect-raft/core/StateMachine"
import * as TestCluster from "@effect-raft/testing/internal/cluster/TestCluster"
import { expect, it } from "@effect/vitest"
import { Effect, Schema } from "effect"
import * as Archive from "../../src/Archive.ts"
import * as ObjectStore from "../../src/ObjectStore.ts"
import { layerArchiver, layerDigest, listHistories, logTo } from "../support/Archiving.ts"

class Ledger extends StateMachine.Service<Ledger>()("Ledger", {
  state: Schema.Struct({ cents: Schema.Int }),
  initial: { cents: 0 },
  commands: {
    Pay: { apply: (state) => ({ state: { ...state, currency: "JPY" } as typeof state }) },
    Clear: { apply: () => ({ state: { cents: 0 } }) }
  }
}) {}

it.effect("while the backups lack a field, no segment expires, and an export names the field", () =>
  Effect.gen(function* () {
    const store = yield* ObjectStore.makeMemory
    const lines: Array<string> = []
    const cluster = yield* TestCluster.make(Ledger, {
      size: 1,
      seed: "1",
      // Rare heartbeats make minutes of virtual time cheap.
      config: { electionTimeoutMillis: 200_000, heartbeatIntervalMillis: 60_000 },
      app: layerArchiver(store, { retention: "1 minute", backupAfterSegments: 1 })
    }).pipe(logTo(lines))
    const segments = Effect.map(listHistories(store), ([history]) => history!.segments)
    yield* cluster.advance("10 minutes")
    yield* cluster.client.Pay()
    yield* cluster.advance("5 minutes")
    expect(yield* segments).not.toEqual([])
    expect(lines.join()).toContain("its backups lack state.currency of Ledger")

    const { header } = yield* Archive.export(store, { at: "latest", machines: [Ledger] })
    expect(header.snapshot.machines).toMatchObject([{ droppedFields: ["state.currency"] }])

    yield* cluster.client.Clear()
    yield* cluster.advance("5 minutes")
    expect(yield* segments).toEqual([])
  }).pipe(Effect.provide(layerDigest))
)

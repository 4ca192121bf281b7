/**
 * Computes the digests of the state in a backup of the application of `Shop.ts`. `ShopRecording.ts` records
 * them for each release, and `files.process.test.ts` checks that today's code computes the same ones.
 */
import * as fs from "node:fs"
import { Backup } from "@effect-raft/core"
import * as ConsistencyCheck from "@effect-raft/core/internal/machines/checks/ConsistencyCheck"
import { makeReplicas } from "@effect-raft/core/unstable"
import { Effect, Stream } from "effect"
import * as Digest from "effect/crypto/Digest"
import * as App from "./Shop.ts"

/**
 * Restores the backup in `file` without a node, and returns the digest of each state machine. A digest also
 * covers sessions, idempotency keys and the schedule.
 */
export const computeDigests = Effect.fnUntraced(
  function* (file: string) {
    const { contents, header } = yield* Backup.open(Stream.succeed(new Uint8Array(fs.readFileSync(file))))
    const noFiles = undefined
    const replicas = makeReplicas(
      [App.Shop.internals.machine, App.Venue.internals.machine],
      noFiles,
      (machine, open) => (machine.isDatabase ? App.Shop : App.Venue).internals.makeReplica(machine, open)
    )
    const restoration = replicas.restore(header.snapshot)
    for (const chunk of yield* Stream.runCollect(contents)) restoration.add(chunk)
    restoration.finish()
    // With a clock that stands still, no step seems slow, so the computation never pauses.
    return yield* ConsistencyCheck.compute(replicas.digest(), () => 0)
  },
  Effect.scoped,
  Effect.provide(Digest.layerWebCrypto)
)

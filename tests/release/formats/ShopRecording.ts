/** Records the data directory, a backup and the archive of the shop. */
import * as fs from "node:fs"
import * as path from "node:path"
import * as Archive from "@effect-raft/archive/Archive"
import { Backup, type RaftConfig, StateMachine } from "@effect-raft/core"
import * as ConsistencyCheck from "@effect-raft/core/internal/machines/checks/ConsistencyCheck"
import { makeReplicas } from "@effect-raft/core/unstable"
import { RaftNode } from "@effect-raft/core/RaftNode"
import { Bytes, Effect, Layer, Stream } from "effect"
import * as Digest from "effect/crypto/Digest"
import { startingAt } from "./RecordingClock.ts"
import * as App from "./Shop.ts"

const failedJobs = RaftNode.use((node) => node.scheduled({ state: "Failed" }))

/** Leaves a pending timer, a failed job and three idempotency keys. Returns the replies for those keys. */
const sell = Effect.fnUntraced(function* (block: string, priority: number) {
  const shop = yield* App.Shop
  for (const number of [1, 2, 3]) yield* App.asAnn(shop.Hold({ seat: `${block}${number}`, hours: 12 }))
  yield* App.asAnn(shop.Hold({ seat: `${block}4`, hours: 0 }))
  const replies = yield* App.callWithKeys(block)
  yield* App.waitUntil(failedJobs, ({ length }) => length === replies.orderId)
  yield* shop.Release({ seat: `${block}3` })
  yield* shop.DrawLots({ above: priority })
  yield* shop.WriteNotes()
  yield* Effect.flip(shop.Crash())
  return replies
})

/** The digests of the machines in a backup, with their sessions, keys and schedules. */
export const computeDigests = Effect.fnUntraced(
  function* (file: string) {
    const { contents, header } = yield* Backup.open(Stream.succeed(new Uint8Array(fs.readFileSync(file))))
    const replicas = makeReplicas(
      [App.Shop.internals.machine, App.Venue.internals.machine],
      undefined,
      (machine, open) => (machine.isDatabase ? App.Shop : App.Venue).internals.makeReplica(machine, open)
    )
    const restoration = replicas.restore(header.snapshot)
    for (const chunk of yield* Stream.runCollect(contents)) restoration.add(chunk)
    restoration.finish()
    return yield* ConsistencyCheck.compute(replicas.digest(), () => 0)
  },
  Effect.scoped,
  Effect.provide(Digest.layerWebCrypto)
)

export type Expected = Effect.Success<ReturnType<typeof record>>

/** Block A is sold before `earlier.db` was written, and block B after the second migration. */
export const record = Effect.fnUntraced(function* (directory: string) {
  const data = path.join(directory, "data")
  const backupFile = path.join(directory, "shop.backup")
  const databaseFile = path.join(data, "state.0.db")
  const withNode = (config: RaftConfig.RaftConfig, shop = App.Shop) =>
    shop
      .layerJobs({
        Pay: () => Effect.fail(new StateMachine.PermanentFailure({ message: "the card was declined" })),
        Mail: () => Effect.void
      })
      .pipe(
        Layer.provideMerge(
          Archive.make({ url: `file:${directory}/archive` }).layer(
            App.layer(data, { consistencyCheckInterval: "20 millis", ...config }, shop)
          )
        ),
        (layer) => Effect.provide(layer)
      )
  const archived = App.waitUntil(
    RaftNode.use((node) => node.status),
    ({ archive }) => archive?.lagMillis === 0
  )
  const awaitQuota = (isOver: boolean) =>
    App.waitUntil(
      App.Shop.Node.use((node) => node.status),
      ({ isOverQuota = false }) => isOverQuota === isOver
    )

  const repliesOfA = yield* Effect.gen(function* () {
    yield* archived
    const replies = yield* sell("A", 0)
    yield* App.Shop.use((shop) => shop.PrintVouchers())
    yield* archived
    return replies
  }).pipe(withNode({ snapshotEveryEntries: 15 }, App.ShopBeforeMigration), startingAt("2026-03-01T01:28:00Z"))
  const earlierDatabase = fs.readFileSync(databaseFile)

  // Over the quota, a command is logged with a flag for further triggers.
  yield* Effect.gen(function* () {
    yield* awaitQuota(true)
    yield* App.Shop.use((shop) => shop.Release({ seat: "A1" }))
    yield* archived
  }).pipe(withNode({ diskQuotaBytes: 4096 }, App.ShopBeforeMigration), startingAt("2026-03-01T01:29:00Z"))
  yield* Effect.andThen(awaitQuota(false), archived).pipe(
    withNode({}, App.ShopBeforeMigration),
    startingAt("2026-03-01T01:29:30Z")
  )

  // The second migration is applied, and the cron is due.
  const expected = yield* Effect.gen(function* () {
    const replies = { A: repliesOfA, B: yield* sell("B", 10) }
    // The next entry is in another interval of the scrub, and the archive gets its digests.
    yield* Effect.sleep("2 seconds")
    yield* App.Shop.use((shop) => shop.Report())
    yield* archived
    const { bytes, header } = yield* RaftNode.use((node) => node.backup)
    fs.writeFileSync(backupFile, Bytes.concat(yield* Stream.runCollect(bytes)))
    return { index: header.snapshot.lastIndex, replies, contents: yield* App.contents }
  }).pipe(Effect.scoped, withNode({}), startingAt("2026-03-01T01:30:00Z"))

  // Without the backups that follow the migrations, an export has to replay all segments.
  for (const name of fs.globSync("archive/*/backups/*", { cwd: directory }).toSorted().slice(1))
    fs.rmSync(path.join(directory, name))
  // In the place of the database, it is as if that had lost its last commits, so that a start must replay
  // them.
  fs.writeFileSync(path.join(directory, "earlier.db"), earlierDatabase)
  return {
    ...expected,
    node: process.versions.node,
    sqlite: process.versions["sqlite"],
    digests: yield* computeDigests(backupFile)
  }
})

/**
 * Tests `GET /backup`. A node makes only one backup at a time, so a client that never finishes its download
 * must not block the others forever. The node _abandons_ a backup whose client has read nothing for
 * `stallTimeoutMillis`.
 *
 * In the first group, `serving` gives each test its own HTTP server on a loopback socket, and `ask` sends it
 * a request. Behind the server is a real node in memory, whose answers the test can partly fake through
 * `raft`. The second group tests the module `Backups` without a server, with a fake backup and a
 * `TestClock`.
 */
import * as Backup from "@effect-raft/core/Backup"
import { fromReason, NoLeader } from "@effect-raft/core/RaftError"
import { IoFailed, StorageError } from "@effect-raft/core/RaftStorage"
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import * as Digest from "effect/crypto/Digest"
import type * as HttpServerResponse from "effect/http/HttpServerResponse"
import * as TestClock from "effect/testing/TestClock"
import * as Backups from "../../src/internal/admin/Backups.ts"
import { serving } from "../support/FakeNode.ts"

describe("GET /backup", () => {
  it.live("returns a complete backup, with the names of the cluster and the state machine", () =>
    serving(({ ask, total }) =>
      Effect.gen(function* () {
        yield* total.Add({ by: 1 })
        const answer = yield* ask("GET", "/backup")
        assert.strictEqual(answer.headers["content-type"], "application/vnd.effect-raft.backup")
        const { contents, header } = yield* Backup.open(Stream.succeed(answer.bytes))
        assert.deepInclude(header, { clusterName: "effect-raft" })
        assert.deepStrictEqual(
          header.snapshot.machines?.map(({ name }) => name),
          ["test/Total"]
        )
        // Reading the contents would fail if the backup were cut short.
        assert.isNotEmpty(yield* Stream.runCollect(contents))
      }).pipe(Effect.scoped, Effect.provide(Digest.layerWebCrypto))
    )
  )

  it.live("is refused while the node cannot read linearizably, and succeeds afterwards", () =>
    serving(({ ask, raft }) =>
      Effect.gen(function* () {
        raft.failWith = fromReason(new NoLeader({ waitedMillis: 3_000 }))
        const refused = yield* ask("GET", "/backup")
        assert.strictEqual(refused.status, 503)
        assert.propertyVal(refused.json, "reason", "NoLeader")
        raft.failWith = undefined
        assert.strictEqual((yield* ask("GET", "/backup")).status, 200)
      })
    )
  )

  it.live(
    "is refused to a web page of another site, which could otherwise block the operator's backups",
    () =>
      serving(({ ask }) =>
        Effect.gen(function* () {
          const { json, status } = yield* ask("GET", "/backup", {
            headers: { "sec-fetch-site": "cross-site" }
          })
          assert.strictEqual(status, 403)
          assert.propertyVal(json, "error", "CrossSiteRequest")
        })
      )
  )

  it.live("is not blocked by an earlier HEAD request, whose backup nobody reads", () =>
    serving(({ ask }) =>
      Effect.gen(function* () {
        assert.strictEqual((yield* ask("HEAD", "/backup")).status, 200)
        assert.strictEqual((yield* ask("GET", "/backup")).status, 200)
      })
    )
  )
})

describe("Backups.take", () => {
  const bodyOf = (response: HttpServerResponse.HttpServerResponse) =>
    response.body._tag === "Stream" ? response.body.stream : assert.fail("no stream")

  /** Has only the fields that `Backups` reads, for the name of the downloaded file. */
  const header = { clusterName: "test", snapshot: { lastIndex: 1 } } as unknown as Backup.BackupHeader
  /** Five chunks of one byte. Each pull gets one of them. */
  const bytes = Stream.rechunk(Stream.fromIterable(Array.from({ length: 5 }, () => new Uint8Array(1))), 1)
  const makeBackups = () => Backups.make({ backup: Effect.succeed({ header, bytes }) })

  it.effect("refuses a second backup until the request for the first has ended", () =>
    Effect.gen(function* () {
      const backups = makeBackups()
      // This Scope stands for the first request.
      yield* Effect.scoped(
        Effect.gen(function* () {
          yield* Stream.runDrain(bodyOf(yield* backups.take))
          const refused = yield* Effect.flip(backups.take)
          assert.include(refused.message, "this node is making another backup")
        })
      )
      yield* backups.take
    })
  )

  it.effect("abandons a backup that is not read, whose stream then fails instead of ending early", () =>
    Effect.gen(function* () {
      const backups = makeBackups()
      const abandoned = yield* backups.take
      yield* TestClock.adjust(Backups.stallTimeoutMillis)
      // The next backup is no longer refused.
      yield* backups.take
      const failure = yield* Effect.flip(Stream.runDrain(bodyOf(abandoned)))
      assert.propertyVal(failure, "_tag", "ReaderTooSlow")
    })
  )

  it.effect("releases the copy of the state when it abandons a backup", () =>
    Effect.gen(function* () {
      let heldCopies = 0
      const acquireCopy = Effect.acquireRelease(
        Effect.sync(() => heldCopies++),
        () => Effect.sync(() => heldCopies--)
      )
      const backups = Backups.make({ backup: Effect.as(acquireCopy, { header, bytes }) })
      yield* backups.take
      assert.strictEqual(heldCopies, 1)
      yield* TestClock.adjust(Backups.stallTimeoutMillis)
      assert.strictEqual(heldCopies, 0)
    })
  )

  it.effect("fails with the storage's reason if the state cannot be copied", () =>
    Effect.gen(function* () {
      const reason = new IoFailed({ operation: "copy", location: "state", detail: "ENOSPC" })
      const backups = Backups.make({ backup: Effect.fail(new StorageError({ reason })) })
      const refused = yield* Effect.flip(backups.take)
      assert.include(refused.message, "could not be copied for the backup: copy failed on state: ENOSPC")
    })
  )

  it.effect("does not abandon a slow download whose client reads each chunk just in time", () =>
    Effect.gen(function* () {
      const backups = makeBackups()
      const readChunk = yield* Stream.toPull(bodyOf(yield* backups.take))
      for (let chunks = 0; chunks < 3; chunks++) {
        yield* readChunk
        yield* TestClock.adjust(Backups.stallTimeoutMillis - 1)
      }
      // Another backup is refused, so the first one is still under way.
      yield* Effect.flip(backups.take)
    })
  )
})

/** `GET /backup`: its contents, and that no client can block it for ever. */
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
  it.live("returns a complete backup, with the names of the cluster and the machine", () =>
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

  it.live("is refused to a page of another site, which could keep others from making one", () =>
    serving(({ ask }) =>
      Effect.gen(function* () {
        const { json, status } = yield* ask("GET", "/backup", { headers: { "sec-fetch-site": "cross-site" } })
        assert.strictEqual(status, 403)
        assert.propertyVal(json, "error", "CrossSiteRequest")
      })
    )
  )

  it.live("is possible after a HEAD request, which reads no body", () =>
    serving(({ ask }) =>
      Effect.gen(function* () {
        assert.strictEqual((yield* ask("HEAD", "/backup")).status, 200)
        assert.strictEqual((yield* ask("GET", "/backup")).status, 200)
      })
    )
  )
})

describe("backups of a node", () => {
  const bodyOf = (response: HttpServerResponse.HttpServerResponse) =>
    response.body._tag === "Stream" ? response.body.stream : assert.fail("no stream")

  const header = { clusterName: "test", snapshot: { lastIndex: 1 } } as unknown as Backup.BackupHeader
  const bytes = Stream.rechunk(Stream.fromIterable(Array.from({ length: 5 }, () => new Uint8Array(1))), 1)
  const make = () => Backups.make({ backup: Effect.succeed({ header, bytes }) })

  it.effect("are taken one at a time, and the next one after the current one has ended", () =>
    Effect.gen(function* () {
      const backups = make()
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

  it.effect("are abandoned if their reader stops reading, and then fail instead of ending early", () =>
    Effect.gen(function* () {
      const backups = make()
      const abandoned = yield* backups.take
      yield* TestClock.adjust(Backups.stallTimeoutMillis)
      yield* backups.take
      const failure = yield* Effect.flip(Stream.runDrain(bodyOf(abandoned)))
      assert.propertyVal(failure, "_tag", "ReaderTooSlow")
    })
  )

  it.effect("release their copy when they are abandoned", () =>
    Effect.gen(function* () {
      let copies = 0
      const copy = Effect.acquireRelease(
        Effect.sync(() => copies++),
        () => Effect.sync(() => copies--)
      )
      yield* Backups.make({ backup: Effect.as(copy, { header, bytes }) }).take
      assert.strictEqual(copies, 1)
      yield* TestClock.adjust(Backups.stallTimeoutMillis)
      assert.strictEqual(copies, 0)
    })
  )

  it.effect("say why the state could not be copied", () =>
    Effect.gen(function* () {
      const reason = new IoFailed({ operation: "copy", location: "state", detail: "ENOSPC" })
      const refused = yield* Effect.flip(
        Backups.make({ backup: Effect.fail(new StorageError({ reason })) }).take
      )
      assert.include(refused.message, "could not be copied for the backup: copy failed on state: ENOSPC")
    })
  )

  it.effect("are not abandoned while their reader still reads chunks", () =>
    Effect.gen(function* () {
      const backups = make()
      const pull = yield* Stream.toPull(bodyOf(yield* backups.take))
      for (let chunks = 0; chunks < 3; chunks++) {
        yield* pull
        yield* TestClock.adjust(Backups.stallTimeoutMillis - 1)
      }
      yield* Effect.flip(backups.take)
    })
  )
})

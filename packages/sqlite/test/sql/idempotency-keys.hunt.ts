/**
 * Checks that a SQL machine can keep the idempotency keys of a busy site. A key is kept for ten minutes, so
 * the load lasts longer than that: no command may be refused, old keys must still work, and the database must
 * stop growing once keys expire as fast as they arrive.
 *
 * Three real nodes run on virtual time. This is a _hunt_, a long test outside the normal suite. Run it with
 * `pnpm hunt idempotency-keys`; it takes a few minutes.
 */
import * as Caller from "@effect-raft/core/Caller"
import * as RaftTest from "@effect-raft/testing/RaftTest"
import { expect, it } from "@effect/vitest"
import * as Clock from "effect/Clock"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Schema from "effect/Schema"
import type { Database } from "../../src/internal/sql/Database.ts"
import * as SqlMachine from "../../src/SqlMachine.ts"

/** A counter. `Like` replies with the new total, so a reply shows how many commands have run. */
class Likes extends SqlMachine.Service<Likes>()("test/Likes", {
  migrations: ["CREATE TABLE likes (total INTEGER); INSERT INTO likes VALUES (0)"],
  commands: {
    Like: {
      success: Schema.Int,
      allow: () => true,
      apply: (sql) => ({
        success: sql.get<{ total: number }>`UPDATE likes SET total = total + 1 RETURNING total`!.total
      })
    }
  }
}) {}

const users = Array.from({ length: 2_000 }, (_, index) => Caller.web(`user-${index}@example.com`))
const callsPerSecond = 1_000
const loadMinutes = 13
/** How long the cluster keeps a key. */
const retentionMinutes = 10
/** Each second, the test retries a call from this many seconds ago, whose key is about to expire. */
const retryAgeSeconds = 594
/** Two seconds of slack: keys expire only at whole seconds, and are removed only when an entry is applied. */
const maxKeys = (60 * retentionMinutes + 2) * callsPerSecond

it.effect(
  "2,000 users send 1,000 commands with idempotency keys a second for longer than keys are kept, and none is refused",
  () =>
    Effect.gen(function* () {
      // The keys alone take more than this quota, so commands would be refused if keys counted towards it.
      const cluster = yield* RaftTest.make(Likes, { app: Layer.empty, config: { diskQuotaBytes: "16 MiB" } })
      const leader = yield* cluster.awaitLeader()
      /**
       * The calls are numbered, and go to the users and the nodes in turn. They use a node's own service,
       * because each call through `cluster.at` would advance the clock by itself.
       */
      const like = (callNumber: number, idempotencyKey: string, nodeId = cluster.nodeIds[callNumber % 3]!) =>
        Context.get(cluster.app(nodeId), Likes)
          .Like({}, { idempotencyKey })
          .pipe(Effect.provideService(Caller.Current, users[callNumber % users.length]))
      /** The number of keys in the leader's database, and its size. */
      const measure = () => {
        const database = cluster.stateOf(Likes, leader) as unknown as Database
        const { keys } = database.db.prepare("SELECT count(*) AS keys FROM raft_rows_keys").get()!
        return { keys: Number(keys), megabytes: Math.round(database.usedBytes() / 1e6) }
      }

      const beganMillis = yield* Clock.currentTimeMillis
      /** The first call of each second, to be retried later. */
      const samples: Array<{ readonly callNumber: number; readonly key: string; readonly reply: number }> = []
      const sizeAfterEachMinute: Array<ReturnType<typeof measure>> = []
      for (let second = 0; second < 60 * loadMinutes; second++) {
        // Send this second's calls. A refusal would fail the test, and the total shows that each has run
        // once.
        const callsBefore = second * callsPerSecond
        const keys = Array.from({ length: callsPerSecond }, () => crypto.randomUUID())
        const replies = yield* cluster.drive(
          Effect.forEach(keys, (key, index) => like(callsBefore + index, key), { concurrency: 250 })
        )
        expect(Math.max(...replies)).toBe(callsBefore + callsPerSecond)
        samples.push({ callNumber: callsBefore, key: keys[0]!, reply: replies[0]! })

        // A late retry still gets the first reply.
        const old = samples[second - retryAgeSeconds]
        if (old !== undefined)
          expect(yield* cluster.drive(like(old.callNumber, old.key, leader))).toBe(old.reply)

        // Wait for the end of the second. If it is already over, the cluster has not kept up with the rate.
        const restMillis = beganMillis + 1_000 * (second + 1) - (yield* Clock.currentTimeMillis)
        expect(restMillis).toBeGreaterThanOrEqual(0)
        yield* cluster.advance(restMillis)
        if (second % 60 === 59) sizeAfterEachMinute.push(measure())
      }

      // Once keys have begun to expire, their number stays level, and the database grows by less than 10 %.
      process.stdout.write(`after each minute: ${JSON.stringify(sizeAfterEachMinute)}\n`)
      const megabytesAtFirstExpiry = sizeAfterEachMinute[retentionMinutes - 1]!.megabytes
      for (const { keys, megabytes } of sizeAfterEachMinute.slice(retentionMinutes)) {
        expect(keys).toBeLessThanOrEqual(maxKeys)
        expect(megabytes).toBeLessThan(1.1 * megabytesAtFirstExpiry)
      }
    }),
  30 * 60_000
)

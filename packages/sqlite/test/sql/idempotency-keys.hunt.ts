/** The keys of a busy site, on virtual time: `pnpm hunt idempotency-keys`. It takes a few minutes. */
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

const users = Array.from({ length: 2_000 }, (_, at) => Caller.web(`user-${at}@example.com`))
const [perSecond, minutes] = [1_000, 13]

it.effect(
  "2,000 users send 1,000 keyed commands a second for longer than keys are kept, and none is refused",
  () =>
    Effect.gen(function* () {
      // The keys alone take more than this quota.
      const cluster = yield* RaftTest.make(Likes, { app: Layer.empty, config: { diskQuotaBytes: "16 MiB" } })
      const leader = yield* cluster.awaitLeader()
      // Each call through `cluster.at` would move the clock by itself.
      const like = (number: number, idempotencyKey: string, nodeId = cluster.nodeIds[number % 3]!) =>
        Context.get(cluster.app(nodeId), Likes)
          .Like({}, { idempotencyKey })
          .pipe(Effect.provideService(Caller.Current, users[number % users.length]))
      const measure = () => {
        const database = cluster.stateOf(Likes, leader) as unknown as Database
        const { keys } = database.db.prepare("SELECT count(*) AS keys FROM raft_rows_keys").get()!
        return { keys: Number(keys), megabytes: Math.round(database.usedBytes() / 1e6) }
      }

      const beganMillis = yield* Clock.currentTimeMillis
      /** One call of each second. */
      const samples: Array<{ readonly number: number; readonly key: string; readonly reply: number }> = []
      const sizes: Array<ReturnType<typeof measure>> = []
      for (let second = 0; second < 60 * minutes; second++) {
        const first = second * perSecond
        const keys = Array.from({ length: perSecond }, () => crypto.randomUUID())
        const replies = yield* cluster.drive(
          Effect.forEach(keys, (key, at) => like(first + at, key), { concurrency: 250 })
        )
        expect(Math.max(...replies)).toBe(first + perSecond)
        samples.push({ number: first, key: keys[0]!, reply: replies[0]! })

        const old = samples.at(-595)
        if (old !== undefined) expect(yield* cluster.drive(like(old.number, old.key, leader))).toBe(old.reply)
        const restMillis = beganMillis + 1_000 * (second + 1) - (yield* Clock.currentTimeMillis)
        expect(restMillis).toBeGreaterThanOrEqual(0)
        yield* cluster.advance(restMillis)
        if (second % 60 === 59) sizes.push(measure())
      }

      process.stdout.write(`after each minute: ${JSON.stringify(sizes)}\n`)
      for (const { keys, megabytes } of sizes.slice(10)) {
        expect(keys).toBeLessThanOrEqual(602 * perSecond)
        expect(megabytes).toBeLessThan(1.1 * sizes[9]!.megabytes)
      }
    }),
  30 * 60_000
)

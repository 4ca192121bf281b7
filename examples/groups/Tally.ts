import { Schema } from "effect"
import { SqlMachine } from "@effect-raft/sqlite"
import * as Shard from "./Shard.ts"

const song = Schema.NonEmptyString.check(Schema.isMaxLength(200))
const count = Schema.Natural

const load = (sql: SqlMachine.ReadSql) => sql.get<Shard.Shard>`SELECT place, count, phase FROM shard`!
const save = (sql: SqlMachine.Sql, { count, phase, place }: Shard.Shard, cursor = "") => {
  sql.run`UPDATE shard SET place = ${place}, count = ${count}, phase = ${phase}, cursor = ${cursor}`
}

export class Tally extends SqlMachine.Service<Tally>()("app/Tally", {
  migrations: [
    `CREATE TABLE songs (song TEXT PRIMARY KEY, votes INTEGER NOT NULL) STRICT;
     CREATE TABLE shard (place INTEGER, count INTEGER, phase TEXT, cursor TEXT) STRICT;
     INSERT INTO shard VALUES (0, 1, 'sealed', '')`
  ],
  commands: {
    Vote: {
      payload: { song },
      apply: (sql, { song }) => {
        Shard.check(load(sql), song)
        sql.run`INSERT INTO songs VALUES (${song}, 1) ON CONFLICT DO UPDATE SET votes = votes + 1`
      }
    },
    VoteLater: {
      payload: { song, seconds: Schema.Natural },
      apply: (sql, { seconds, song }, meta) => {
        Shard.check(load(sql), song)
        // Prune finds the timer through this row.
        sql.run`INSERT OR IGNORE INTO songs VALUES (${song}, 0)`
        meta.schedule("Vote", { song }, { after: `${seconds} seconds`, key: `vote/${song}` })
      }
    },
    // A group that is over its quota must still be able to split.
    Open: {
      payload: { count },
      freesSpace: true,
      apply: (sql, { count }) => save(sql, Shard.setPhase(load(sql), count, "open"))
    },
    Seal: {
      payload: { count },
      freesSpace: true,
      apply: (sql, { count }) => save(sql, Shard.setPhase(load(sql), count, "sealed"))
    },
    // Drops the other groups' songs from the next batch, and answers whether none are left.
    Prune: {
      payload: Shard.Position,
      success: Schema.Boolean,
      freesSpace: true,
      apply: (sql, position, meta) => {
        const shard = Shard.moveTo(load(sql), position)
        if (shard.phase !== "pruning") return { success: true }
        const batch = sql.all<{ song: string }>`
          SELECT song FROM songs WHERE song > (SELECT cursor FROM shard) ORDER BY song LIMIT ${Shard.batchSize}`
        const foreign = batch.map(({ song }) => song).filter((song) => !Shard.owns(shard, song))
        sql.run`DELETE FROM songs WHERE song IN (${foreign})`
        for (const song of foreign) meta.cancel(`vote/${song}`)
        const isDone = batch.length === 0
        save(sql, isDone ? { ...shard, phase: "sealed" } : shard, batch.at(-1)?.song)
        return { success: isDone }
      }
    }
  },
  queries: {
    Votes: {
      payload: { song },
      success: Schema.Int,
      read: (sql, { song }) => {
        Shard.check(load(sql), song)
        return sql.get<{ votes: number }>`SELECT votes FROM songs WHERE song = ${song}`?.votes ?? 0
      }
    },
    // These two are for operators, who need them while the group is sealed.
    Shard: { success: Shard.Shard, read: load },
    Size: { success: Schema.Int, read: (sql) => sql.get<{ n: number }>`SELECT count(*) AS n FROM songs`!.n }
  }
}) {}

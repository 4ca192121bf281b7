import { Schema } from "effect"
import { SqlMachine } from "@effect-raft/sqlite"
import * as Shard from "./Shard.ts"

const song = Schema.NonEmptyString.check(Schema.isMaxLength(200))
const count = Schema.Natural

// The table `shard` has one row. Its `cursor` is the last song that Prune has looked at.
const loadShard = (sql: SqlMachine.ReadSql) => sql.get<Shard.Shard>`SELECT place, count, phase FROM shard`!
const saveShard = (sql: SqlMachine.Sql, { count, phase, place }: Shard.Shard, cursor = "") => {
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
        Shard.check(loadShard(sql), song)
        sql.run`INSERT INTO songs VALUES (${song}, 1) ON CONFLICT DO UPDATE SET votes = votes + 1`
      }
    },
    VoteLater: {
      payload: { song, seconds: Schema.Natural },
      apply: (sql, { seconds, song }, meta) => {
        Shard.check(loadShard(sql), song)
        // Prune cancels only the timers of songs that have a row, so make sure that this song has one.
        sql.run`INSERT OR IGNORE INTO songs VALUES (${song}, 0)`
        meta.schedule("Vote", { song }, { after: `${seconds} seconds`, key: `vote/${song}` })
      }
    },
    // `freesSpace` lets Open, Seal and Prune run in a group that is over its disk quota, so it can still
    // split.
    Open: {
      payload: { count },
      freesSpace: true,
      apply: (sql, { count }) => saveShard(sql, Shard.setPhase(loadShard(sql), count, "open"))
    },
    Seal: {
      payload: { count },
      freesSpace: true,
      apply: (sql, { count }) => saveShard(sql, Shard.setPhase(loadShard(sql), count, "sealed"))
    },
    // Looks at the next batch of songs, and deletes those of other groups. Returns true when it is done.
    Prune: {
      payload: Shard.Position,
      success: Schema.Boolean,
      freesSpace: true,
      apply: (sql, position, meta) => {
        const shard = Shard.moveTo(loadShard(sql), position)
        if (shard.phase !== "pruning") return { success: true }
        const batch = sql.all<{ song: string }>`
          SELECT song FROM songs WHERE song > (SELECT cursor FROM shard) ORDER BY song LIMIT ${Shard.batchSize}`
        const foreign = batch.map(({ song }) => song).filter((song) => !Shard.owns(shard, song))
        sql.run`DELETE FROM songs WHERE song IN (${foreign})`
        for (const song of foreign) meta.cancel(`vote/${song}`)
        const lastSong = batch.at(-1)?.song
        const isDone = lastSong === undefined
        if (isDone) saveShard(sql, { ...shard, phase: "sealed" })
        else saveShard(sql, shard, lastSong)
        return { success: isDone }
      }
    }
  },
  queries: {
    Votes: {
      payload: { song },
      success: Schema.Int,
      read: (sql, { song }) => {
        Shard.check(loadShard(sql), song)
        return sql.get<{ votes: number }>`SELECT votes FROM songs WHERE song = ${song}`?.votes ?? 0
      }
    },
    // These two skip Shard.check, because operators need them while the group is sealed.
    Shard: { success: Shard.Shard, read: loadShard },
    Size: { success: Schema.Int, read: (sql) => sql.get<{ n: number }>`SELECT count(*) AS n FROM songs`!.n }
  }
}) {}

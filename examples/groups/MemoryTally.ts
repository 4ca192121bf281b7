/** The machine of `Tally.ts` with its state in memory. */
import { HashMap, Iterable, Option, Schema } from "effect"
import { StateMachine } from "@effect-raft/core"
import * as Shard from "./Shard.ts"

const song = Schema.NonEmptyString.check(Schema.isMaxLength(200))
const count = Schema.Natural
const Songs = Schema.HashMap(song, Schema.Int)

const votesOf = (songs: typeof Songs.Type, song: string) =>
  Option.getOrElse(HashMap.get(songs, song), () => 0)
const add = (songs: typeof Songs.Type, song: string, votes: number) =>
  HashMap.set(songs, song, votesOf(songs, song) + votes)

export class Tally extends StateMachine.Service<Tally>()("app/Tally", {
  // A HashMap has no cursor, so Prune moves all songs to `unchecked`, and its own ones back in batches.
  state: Schema.Struct({ shard: Shard.Shard, songs: Songs, unchecked: Songs }),
  initial: {
    shard: { place: 0, count: 1, phase: "sealed" },
    songs: HashMap.empty(),
    unchecked: HashMap.empty()
  },
  commands: {
    Vote: {
      payload: { song },
      apply: (state, { song }) => {
        Shard.check(state.shard, song)
        return { state: { ...state, songs: add(state.songs, song, 1) } }
      }
    },
    VoteLater: {
      payload: { song, seconds: Schema.Natural },
      apply: (state, { seconds, song }, meta) => {
        Shard.check(state.shard, song)
        meta.schedule("Vote", { song }, { after: `${seconds} seconds`, key: `vote/${song}` })
        return { state: { ...state, songs: add(state.songs, song, 0) } }
      }
    },
    // A group that is over its quota must still be able to split.
    Open: {
      payload: { count },
      freesSpace: true,
      apply: (state, { count }) => ({
        state: { ...state, shard: Shard.setPhase(state.shard, count, "open") }
      })
    },
    Seal: {
      payload: { count },
      freesSpace: true,
      apply: (state, { count }) => ({
        state: { ...state, shard: Shard.setPhase(state.shard, count, "sealed") }
      })
    },
    Prune: {
      payload: Shard.Position,
      success: Schema.Boolean,
      freesSpace: true,
      apply: (state, position, meta) => {
        const shard = Shard.moveTo(state.shard, position)
        if (shard.phase !== "pruning") return { state, success: true }
        let { songs, unchecked } = state
        if (state.shard.phase !== "pruning") [songs, unchecked] = [HashMap.empty(), songs]
        for (const [song, votes] of Iterable.take(unchecked, Shard.batchSize)) {
          unchecked = HashMap.remove(unchecked, song)
          if (Shard.owns(shard, song)) songs = HashMap.set(songs, song, votes)
          else meta.cancel(`vote/${song}`)
        }
        const isDone = HashMap.isEmpty(unchecked)
        return {
          state: { shard: isDone ? { ...shard, phase: "sealed" as const } : shard, songs, unchecked },
          success: isDone
        }
      }
    }
  },
  queries: {
    Votes: {
      payload: { song },
      success: Schema.Int,
      read: ({ shard, songs }, { song }) => {
        Shard.check(shard, song)
        return votesOf(songs, song)
      }
    },
    Shard: { success: Shard.Shard, read: ({ shard }) => shard },
    Size: { success: Schema.Int, read: ({ songs }) => HashMap.size(songs) }
  }
}) {}

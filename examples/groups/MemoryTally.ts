/** The state machine of `Tally.ts`, with its state in memory. `Shard.ts` explains the phases of a split. */
import { HashMap, Iterable, Option, Schema } from "effect"
import { StateMachine } from "@effect-raft/core"
import * as Shard from "./Shard.ts"

const song = Schema.NonEmptyString.check(Schema.isMaxLength(200))
const count = Schema.Natural
/** The number of votes for each song. */
const Songs = Schema.HashMap(song, Schema.Int)

const votesOf = (songs: typeof Songs.Type, song: string) =>
  Option.getOrElse(HashMap.get(songs, song), () => 0)
const addVotes = (songs: typeof Songs.Type, song: string, votes: number) =>
  HashMap.set(songs, song, votesOf(songs, song) + votes)

export class Tally extends StateMachine.Service<Tally>()("app/Tally", {
  // Prune can't resume in the middle of a HashMap. So it first moves all songs to `unchecked`, and then moves
  // those that this group owns back to `songs`, one batch at a time.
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
        return { state: { ...state, songs: addVotes(state.songs, song, 1) } }
      }
    },
    VoteLater: {
      payload: { song, seconds: Schema.Natural },
      apply: (state, { seconds, song }, meta) => {
        Shard.check(state.shard, song)
        meta.schedule("Vote", { song }, { after: `${seconds} seconds`, key: `vote/${song}` })
        // Prune cancels only the timers of songs that have an entry, so make sure that this song has one.
        return { state: { ...state, songs: addVotes(state.songs, song, 0) } }
      }
    },
    // `freesSpace` lets Open, Seal and Prune run in a group that is over its disk quota, so it can still
    // split.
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
    // Looks at the next batch of songs, and deletes those of other groups. Returns true when it is done.
    Prune: {
      payload: Shard.Position,
      success: Schema.Boolean,
      freesSpace: true,
      apply: (state, position, meta) => {
        const shard = Shard.moveTo(state.shard, position)
        if (shard.phase !== "pruning") return { state, success: true }
        let { songs, unchecked } = state
        const isFirstBatch = state.shard.phase !== "pruning"
        if (isFirstBatch) {
          unchecked = songs
          songs = HashMap.empty()
        }
        for (const [song, votes] of Iterable.take(unchecked, Shard.batchSize)) {
          unchecked = HashMap.remove(unchecked, song)
          if (Shard.owns(shard, song)) songs = HashMap.set(songs, song, votes)
          else meta.cancel(`vote/${song}`)
        }
        const isDone = HashMap.isEmpty(unchecked)
        const nextShard: Shard.Shard = isDone ? { ...shard, phase: "sealed" } : shard
        return { state: { shard: nextShard, songs, unchecked }, success: isDone }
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
    // These two skip Shard.check, because operators need them while the group is sealed.
    Shard: { success: Shard.Shard, read: ({ shard }) => shard },
    Size: { success: Schema.Int, read: ({ songs }) => HashMap.size(songs) }
  }
}) {}

/**
 * The state machine of the simulation of pages (see `Run.ts`), written twice: in memory and in SQL. It is
 * designed so that `Model.ts` can tell from a page's answers which state the page shows.
 *
 * - Users post to _rooms_. One post can go to two rooms, so a page that mixes two states is noticed: it shows
 *   the post in one room, but not in the other.
 * - The test sets and clears _flags_, which make queries and commands fail in various ways.
 * - Each command that is not refused goes into a _journal_. The length of the journal is the _version_ of a
 *   state.
 * - The posts of one room are also served as a live list, the _feed_, which a page loads in parts.
 */
import * as StateMachine from "@effect-raft/core/StateMachine"
import * as SqlMachine from "@effect-raft/sqlite/SqlMachine"
import { Schema } from "effect"

export const rooms = [0, 1, 2, 3]

/** The names of the flags. A state has the set of those that currently apply. */
export const flags = {
  /** Queries of the room, and posts to it, fail with a declared error. */
  closed: (room: number) => `${room} is closed`,
  /** Queries of the room throw. */
  broken: (room: number) => `${room} is broken`,
  /**
   * The user's queries of the room are denied, and so are the user's posts that name it as their first room.
   */
  banned: (room: number, user: string | null) => `${room} bans ${user}`,
  /** The feed leaves out this post, so a row can leave the list. */
  hidden: (id: number) => `post ${id} is hidden`
}

/** The room whose posts make up the feed. */
export const feedRoom = 0

/**
 * The _rank_ of a post, by which the feed is sorted. It scatters consecutive ids, so that new posts are
 * inserted all over the feed and not only at its end. The modulus is a prime, so no two posts of a run have
 * the same rank, and the factor is that prime divided by the golden ratio, roughly, which spreads them
 * evenly.
 */
export const rankOf = (id: number) => (id * 61_803) % 100_003

const postFields = { id: Schema.Int, to: Schema.Array(Schema.Int) }
const setFlagFields = { flag: Schema.String, isSet: Schema.Boolean }

/** An entry of the journal. */
const Change = Schema.Union([
  Schema.TaggedStruct("Post", postFields),
  Schema.TaggedStruct("SetFlag", setFlagFields)
])
export type Change = typeof Change.Type

/**
 * Adds a post to the rooms `to`, and returns the new version. If one of those rooms is closed, it changes
 * nothing, and its error has the current version.
 */
const Post = {
  payload: postFields,
  success: Schema.Int,
  error: Schema.TaggedStruct("Refused", { version: Schema.Int })
}
/** The ids of a room's posts, oldest first. */
const Room = {
  payload: { room: Schema.Int },
  success: Schema.Array(Schema.Int),
  error: Schema.Literal("Closed")
}
const bound = Schema.optionalKey(Schema.Int)
/** The posts with a rank above `after` and up to `through`, as a live list asks for them. */
const Feed = {
  payload: { after: bound, through: bound, limit: bound },
  // The text only makes the rows longer. A server sends no patches for arrays with short rows.
  success: Schema.Array(Schema.Struct({ id: Schema.Int, text: Schema.String })),
  error: Room.error
}
const Version = { success: Schema.Int }

/** The methods that pages can call. */
export const contract = { commands: { Post }, queries: { Room, Feed, Version } }

// These two methods are not in the contract. The test calls them directly.
const SetFlag = { payload: setFlagFields, success: Schema.Int }
const Journal = { success: Schema.Array(Change) }

const refuse = (version: number) => ({ error: { _tag: "Refused" as const, version } })

/** Returns what `read` returns, unless the room is broken or closed. Both state machines use it. */
const readRoom = <A>(room: number, isSet: (flag: string) => boolean, read: () => A) => {
  if (isSet(flags.broken(room))) throw new Error(flags.broken(room))
  return isSet(flags.closed(room)) ? { error: "Closed" as const } : read()
}

/** Answers `Feed` from the ids of all posts in its room. */
const readFeed = (
  { after = -1, limit, through = Infinity }: Schema.Struct.Type<typeof Feed.payload>,
  isSet: (flag: string) => boolean,
  ids: ReadonlyArray<number>
) =>
  readRoom(feedRoom, isSet, () =>
    ids
      .filter((id) => rankOf(id) > after && rankOf(id) <= through && !isSet(flags.hidden(id)))
      .toSorted((a, b) => rankOf(a) - rankOf(b))
      .slice(0, limit)
      .map((id) => ({ id, text: `post ${id}`.padEnd(60) }))
  )

const makeInMemory = (onRead: () => void) => {
  class Rooms extends StateMachine.Service<Rooms>()("test/Rooms", {
    state: Schema.Struct({
      journal: Schema.Array(Change),
      // For each room, the ids of its posts.
      posts: Schema.Array(Schema.Array(Schema.Int)),
      // The flags that are set.
      set: Schema.Array(Schema.String)
    }),
    initial: { journal: [], posts: rooms.map(() => []), set: [] },
    commands: {
      Post: {
        ...Post,
        allow: ({ set }, { to }, { id }) => !set.includes(flags.banned(to[0]!, id)),
        apply: ({ journal, posts, set }, { id, to }) => {
          if (to.some((room) => set.includes(flags.closed(room)))) return refuse(journal.length)
          const nextPosts = posts.map((ids, room) => (to.includes(room) ? [...ids, id] : ids))
          return {
            state: { journal: [...journal, { _tag: "Post" as const, id, to }], posts: nextPosts, set },
            success: journal.length + 1
          }
        }
      },
      SetFlag: {
        ...SetFlag,
        apply: ({ journal, posts, set }, { flag, isSet }) => ({
          state: {
            journal: [...journal, { _tag: "SetFlag" as const, flag, isSet }],
            posts,
            set: isSet ? [...set, flag] : set.filter((other) => other !== flag)
          },
          success: journal.length + 1
        })
      }
    },
    queries: {
      Room: {
        ...Room,
        allow: ({ set }, { room }, { id }) => !set.includes(flags.banned(room, id)),
        read: ({ posts, set }, { room }) => {
          onRead()
          return readRoom(
            room,
            (flag) => set.includes(flag),
            () => posts[room]!
          )
        }
      },
      Feed: {
        ...Feed,
        allow: ({ set }, _, { id }) => !set.includes(flags.banned(feedRoom, id)),
        read: ({ posts, set }, bounds) => readFeed(bounds, (flag) => set.includes(flag), posts[feedRoom]!)
      },
      Version: { ...Version, allow: () => true, read: ({ journal }) => journal.length },
      Journal: { ...Journal, read: ({ journal }) => journal }
    }
  }) {}
  return Rooms
}

const hasFlag = (sql: SqlMachine.ReadSql, flag: string) =>
  sql.get`SELECT 1 FROM flags WHERE flag = ${flag}` !== undefined

const listPosts = (sql: SqlMachine.ReadSql, room: number) =>
  sql.all<{ id: number }>`SELECT id FROM posts WHERE room = ${room} ORDER BY version`.map(({ id }) => id)

const versionOf = (sql: SqlMachine.ReadSql) =>
  sql.get<{ version: number | null }>`SELECT max(version) AS version FROM journal`!.version ?? 0

/** Appends a change to the journal, and returns the new version. */
const record = (sql: SqlMachine.Sql, change: Change) => {
  const version = versionOf(sql) + 1
  sql.run`INSERT INTO journal VALUES (${version}, ${JSON.stringify(change)})`
  return version
}

const makeInSql = (onRead: () => void) => {
  class Rooms extends SqlMachine.Service<Rooms>()("test/Rooms", {
    migrations: [
      "CREATE TABLE journal (version INTEGER PRIMARY KEY, change TEXT)",
      "CREATE TABLE posts (room INTEGER, version INTEGER, id INTEGER, PRIMARY KEY (room, version))",
      "CREATE TABLE flags (flag TEXT PRIMARY KEY)"
    ],
    commands: {
      Post: {
        ...Post,
        allow: (sql, { to }, { id }) => !hasFlag(sql, flags.banned(to[0]!, id)),
        apply: (sql, { id, to }) => {
          if (to.some((room) => hasFlag(sql, flags.closed(room)))) return refuse(versionOf(sql))
          const version = record(sql, { _tag: "Post", id, to })
          for (const room of to) sql.run`INSERT INTO posts VALUES (${room}, ${version}, ${id})`
          return { success: version }
        }
      },
      SetFlag: {
        ...SetFlag,
        apply: (sql, { flag, isSet }) => {
          if (isSet) sql.run`INSERT OR IGNORE INTO flags VALUES (${flag})`
          else sql.run`DELETE FROM flags WHERE flag = ${flag}`
          return { success: record(sql, { _tag: "SetFlag", flag, isSet }) }
        }
      }
    },
    queries: {
      Room: {
        ...Room,
        allow: (sql, { room }, { id }) => !hasFlag(sql, flags.banned(room, id)),
        read: (sql, { room }) => {
          onRead()
          return readRoom(
            room,
            (flag) => hasFlag(sql, flag),
            () => listPosts(sql, room)
          )
        }
      },
      Feed: {
        ...Feed,
        allow: (sql, _, { id }) => !hasFlag(sql, flags.banned(feedRoom, id)),
        read: (sql, bounds) => {
          const activeFlags = new Set(
            sql.all<{ flag: string }>`SELECT flag FROM flags`.map(({ flag }) => flag)
          )
          return readFeed(bounds, (flag) => activeFlags.has(flag), listPosts(sql, feedRoom))
        }
      },
      Version: { ...Version, allow: () => true, read: versionOf },
      Journal: {
        ...Journal,
        read: (sql) =>
          sql.all<{ change: string }>`SELECT change FROM journal ORDER BY version`.map(
            ({ change }) => JSON.parse(change) as Change
          )
      }
    }
  }) {}
  return Rooms
}

export type Kind = "in memory" | "in SQL"
export type Rooms = ReturnType<typeof makeInMemory>

/**
 * Makes one of the two state machines. They have the same methods, so the one in SQL is cast to the type of
 * the other. `onRead` is called whenever the query `Room` runs, and may advance the clock to make that query
 * slow.
 */
export const make = (kind: Kind, onRead: () => void): Rooms =>
  kind === "in memory" ? makeInMemory(onRead) : (makeInSql(onRead) as unknown as Rooms)

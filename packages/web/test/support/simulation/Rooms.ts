/**
 * The machine of the simulated pages, in memory and in SQL. Users post to rooms, and one post can go to two
 * of them, so the answers of different queries depend on each other. Each command that changes something also
 * goes into a journal. The length of that journal is the `version` of a state. The posts of one room are also
 * a list, the _feed_.
 */
import * as StateMachine from "@effect-raft/core/StateMachine"
import * as SqlMachine from "@effect-raft/sqlite/SqlMachine"
import { Schema } from "effect"

export const rooms = [0, 1, 2, 3]

/**
 * A closed room causes declared errors, a broken one an exception in its query, and a ban denials. The feed
 * lacks hidden posts.
 */
export const flags = {
  closed: (room: number) => `${room} is closed`,
  broken: (room: number) => `${room} is broken`,
  banned: (room: number, user: string | null) => `${room} bans ${user}`,
  hidden: (id: number) => `post ${id} is hidden`
}

export const feedRoom = 0

/** The place of a post in the feed. It is scattered, so that posts are inserted into all pages. */
export const rankOf = (id: number) => (id * 61_803) % 100_003

const post = { id: Schema.Int, to: Schema.Array(Schema.Int) }
const setFlag = { flag: Schema.String, isSet: Schema.Boolean }
const Change = Schema.Union([Schema.TaggedStruct("Post", post), Schema.TaggedStruct("SetFlag", setFlag)])
export type Change = typeof Change.Type

/** A reply is the version after its command. */
const Post = {
  payload: post,
  success: Schema.Int,
  error: Schema.TaggedStruct("Refused", { version: Schema.Int })
}
const Room = {
  payload: { room: Schema.Int },
  success: Schema.Array(Schema.Int),
  error: Schema.Literal("Closed")
}
const bound = Schema.optionalKey(Schema.Int)
const Feed = {
  payload: { after: bound, through: bound, limit: bound },
  // With its text, a row is long enough to be worth a patch.
  success: Schema.Array(Schema.Struct({ id: Schema.Int, text: Schema.String })),
  error: Room.error
}
const Version = { success: Schema.Int }

export const contract = { commands: { Post }, queries: { Room, Feed, Version } }

/** These two are for the test itself. */
const SetFlag = { payload: setFlag, success: Schema.Int }
const Journal = { success: Schema.Array(Change) }

const refuse = (version: number) => ({ error: { _tag: "Refused" as const, version } })

const readRoom = <A>(room: number, has: (flag: string) => boolean, read: () => A) => {
  if (has(flags.broken(room))) throw new Error(flags.broken(room))
  return has(flags.closed(room)) ? { error: "Closed" as const } : read()
}

const readFeed = (
  { after = -1, limit, through = Infinity }: Schema.Struct.Type<typeof Feed.payload>,
  has: (flag: string) => boolean,
  ids: ReadonlyArray<number>
) =>
  readRoom(feedRoom, has, () =>
    ids
      .filter((id) => rankOf(id) > after && rankOf(id) <= through && !has(flags.hidden(id)))
      .toSorted((a, b) => rankOf(a) - rankOf(b))
      .slice(0, limit)
      .map((id) => ({ id, text: `post ${id}`.padEnd(60) }))
  )

const makeInMemory = (onRead: () => void) => {
  class Rooms extends StateMachine.Service<Rooms>()("test/Rooms", {
    state: Schema.Struct({
      journal: Schema.Array(Change),
      posts: Schema.Array(Schema.Array(Schema.Int)),
      set: Schema.Array(Schema.String)
    }),
    initial: { journal: [], posts: rooms.map(() => []), set: [] },
    commands: {
      Post: {
        ...Post,
        allow: ({ set }, { to }, { id }) => !set.includes(flags.banned(to[0]!, id)),
        apply: ({ journal, posts, set }, { id, to }) => {
          if (to.some((room) => set.includes(flags.closed(room)))) return refuse(journal.length)
          const added = posts.map((ids, room) => (to.includes(room) ? [...ids, id] : ids))
          return {
            state: { journal: [...journal, { _tag: "Post" as const, id, to }], posts: added, set },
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

const has = (sql: SqlMachine.ReadSql, flag: string) =>
  sql.get`SELECT 1 FROM flags WHERE flag = ${flag}` !== undefined

const listPosts = (sql: SqlMachine.ReadSql, room: number) =>
  sql.all<{ id: number }>`SELECT id FROM posts WHERE room = ${room} ORDER BY version`.map(({ id }) => id)

const versionOf = (sql: SqlMachine.ReadSql) =>
  sql.get<{ version: number | null }>`SELECT max(version) AS version FROM journal`!.version ?? 0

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
        allow: (sql, { to }, { id }) => !has(sql, flags.banned(to[0]!, id)),
        apply: (sql, { id, to }) => {
          if (to.some((room) => has(sql, flags.closed(room)))) return refuse(versionOf(sql))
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
        allow: (sql, { room }, { id }) => !has(sql, flags.banned(room, id)),
        read: (sql, { room }) => {
          onRead()
          return readRoom(
            room,
            (flag) => has(sql, flag),
            () => listPosts(sql, room)
          )
        }
      },
      Feed: {
        ...Feed,
        allow: (sql, _, { id }) => !has(sql, flags.banned(feedRoom, id)),
        read: (sql, bounds) => {
          const set = new Set(sql.all<{ flag: string }>`SELECT flag FROM flags`.map(({ flag }) => flag))
          return readFeed(bounds, (flag) => set.has(flag), listPosts(sql, feedRoom))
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

/** Both have the same methods. `onRead` is called in each run of `Room`, and may let time pass. */
export const make = (kind: Kind, onRead: () => void): Rooms =>
  kind === "in memory" ? makeInMemory(onRead) : (makeInSql(onRead) as unknown as Rooms)

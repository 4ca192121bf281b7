import type { Caller } from "@effect-raft/core"
import { SqlMachine } from "@effect-raft/sqlite"
import { contract, type Message } from "./contract.ts"

const migrations = [
  `CREATE TABLE messages (id INTEGER PRIMARY KEY AUTOINCREMENT, channel TEXT, author TEXT, text TEXT);
   CREATE INDEX messages_of_channel ON messages (channel, id);
   CREATE VIRTUAL TABLE words USING fts5(text)`
]

const isLoggedIn = (_sql: unknown, _payload: unknown, caller: Caller.Caller) => caller.id !== null

const handlers = SqlMachine.implement(contract, {
  Send: {
    allow: isLoggedIn,
    apply: (sql, { channel, text }, { caller }) => {
      const { id } = sql.get<{ id: number }>`
        INSERT INTO messages (channel, author, text) VALUES (${channel}, ${caller.id}, ${text}) RETURNING id`!
      sql.run`INSERT INTO words (rowid, text) VALUES (${id}, ${text})`
    }
  },
  Delete: {
    allow: (sql, { channel, id }, caller) => {
      const ownMessage = sql.get`
        SELECT 1 FROM messages WHERE id = ${id} AND channel = ${channel} AND author = ${caller.id}`
      return ownMessage !== undefined
    },
    // Users can still delete messages when the quota is full.
    freesSpace: true,
    apply: (sql, { id }) => {
      sql.run`DELETE FROM messages WHERE id = ${id}`
      sql.run`DELETE FROM words WHERE rowid = ${id}`
    }
  },
  Messages: {
    allow: isLoggedIn,
    // The newest message comes first, so the messages after a cursor have lower ids. LIMIT -1 is no limit.
    read: (sql, { after = Number.MAX_SAFE_INTEGER, channel, limit = -1, through = 0 }) => sql.all<Message>`
      SELECT id, channel, author, text FROM messages
      WHERE channel = ${channel} AND id < ${after} AND id >= ${through}
      ORDER BY id DESC LIMIT ${limit}`
  },
  Search: {
    allow: isLoggedIn,
    read: (sql, { text }) => {
      // Quote the text, so that FTS5 reads none of it as an operator. With the star, "hel" finds "hello".
      const phrase = `"${text.replaceAll('"', '""')}"*`
      return sql.all<Message>`
        SELECT id, channel, author, messages.text FROM words JOIN messages ON id = words.rowid
        WHERE words MATCH ${phrase} ORDER BY rank LIMIT 20`
    }
  }
})

export class Chat extends SqlMachine.Service<Chat>()("app/Chat", { migrations, ...handlers }) {}

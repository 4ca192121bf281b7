import type { Caller } from "@effect-raft/core"
import { SqlMachine } from "@effect-raft/sqlite"
import { Schema } from "effect"

export class SeatTaken extends Schema.TaggedError<SeatTaken>()("SeatTaken", {}) {}

const Booking = Schema.Struct({ id: Schema.Int, seat: Schema.String })
type Booking = typeof Booking.Type

const HashedPassword = Schema.Struct({ salt: Schema.String, hash: Schema.String })
type HashedPassword = typeof HashedPassword.Type

const isUser = (_sql: SqlMachine.ReadSql, _payload: unknown, { id, kind }: Caller.Caller) =>
  kind === "web" && id !== null

export class RestShop extends SqlMachine.Service<RestShop>()("app/RestShop", {
  migrations: [
    "CREATE TABLE bookings (id INTEGER PRIMARY KEY, seat TEXT NOT NULL UNIQUE, owner TEXT NOT NULL)",
    "CREATE TABLE users (name TEXT PRIMARY KEY, salt TEXT NOT NULL, hash TEXT NOT NULL)",
    "CREATE TABLE sessions (id TEXT PRIMARY KEY, name TEXT NOT NULL)"
  ],
  commands: {
    Book: {
      payload: { seat: Schema.String },
      success: Booking,
      error: SeatTaken,
      allow: isUser,
      apply: (sql, { seat }, { caller }) => {
        const booking = sql.get<Booking>`
          INSERT INTO bookings (seat, owner) VALUES (${seat}, ${caller.id})
          ON CONFLICT (seat) DO NOTHING RETURNING id, seat`
        return booking === undefined ? { error: new SeatTaken() } : { success: booking }
      }
    },
    // The other commands have no `allow`, so a web user cannot call them.
    AddUser: {
      payload: { name: Schema.String, ...HashedPassword.fields },
      apply: (sql, { hash, name, salt }) => {
        sql.run`INSERT INTO users VALUES (${name}, ${salt}, ${hash})`
      }
    },
    StartSession: {
      payload: { id: Schema.String, name: Schema.String },
      apply: (sql, { id, name }, meta) => {
        sql.run`INSERT INTO sessions VALUES (${id}, ${name})`
        meta.schedule("EndSession", { id }, { after: "30 days" })
      }
    },
    EndSession: {
      payload: { id: Schema.String },
      freesSpace: true,
      apply: (sql, { id }) => {
        sql.run`DELETE FROM sessions WHERE id = ${id}`
      }
    }
  },
  queries: {
    MyBooking: {
      payload: { id: Schema.Int },
      success: Schema.NullOr(Booking),
      allow: isUser,
      read: (sql, { id }, { caller }) =>
        sql.get<Booking>`SELECT id, seat FROM bookings WHERE id = ${id} AND owner = ${caller.id}` ?? null
    },
    PasswordOf: {
      payload: { name: Schema.String },
      success: Schema.NullOr(HashedPassword),
      read: (sql, { name }) =>
        sql.get<HashedPassword>`SELECT salt, hash FROM users WHERE name = ${name}` ?? null
    },
    UserOf: {
      payload: { session: Schema.String },
      success: Schema.NullOr(Schema.String),
      read: (sql, { session }) =>
        sql.get<{ name: string }>`SELECT name FROM sessions WHERE id = ${session}`?.name ?? null
    }
  }
}) {}

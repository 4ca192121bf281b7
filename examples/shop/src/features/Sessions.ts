/** The guests who are logged in. Only the server calls these methods, in `Login.ts`. */
import type { Caller } from "@effect-raft/core/Caller"
import * as SqlMachine from "@effect-raft/sqlite/SqlMachine"
import * as Duration from "effect/Duration"
import * as Schema from "effect/Schema"

export const sessionLifetime = "30 days"

const hasSession = (sql: SqlMachine.ReadSql, guest: string | null) =>
  sql.get`SELECT 1 FROM sessions WHERE guest = ${guest}` !== undefined

/** The `allow` of all public methods. It reads the table, so a logout also ends the guest's live queries. */
export const isGuest = (sql: SqlMachine.ReadSql, _payload: unknown, { id, kind }: Caller) =>
  kind === "web" && hasSession(sql, id)

/**
 * An `allow` that denies every web user. It is not checked for timers, operators or the server's own calls.
 */
export const serverOnly = () => false

const payload = { guest: Schema.String }
/** How long a session lasts, if not for `sessionLifetime`. The simulation needs short sessions. */
const seconds = Schema.optionalKey(Schema.Int.check(Schema.isGreaterThan(0)))
const internal = {
  commands: { StartSession: { payload: { ...payload, seconds } }, EndSession: { payload } },
  queries: { HasSession: { payload, success: Schema.Boolean } }
}

export const Sessions = SqlMachine.implement(internal, {
  StartSession: {
    allow: serverOnly,
    apply: (sql, { guest, seconds }, meta) => {
      sql.run`INSERT OR IGNORE INTO sessions (guest) VALUES (${guest})`
      const after = seconds === undefined ? sessionLifetime : Duration.seconds(seconds)
      meta.schedule("EndSession", { guest }, { after, key: `session ${guest}` })
    }
  },
  EndSession: {
    allow: serverOnly,
    freesSpace: true,
    apply: (sql, { guest }, meta) => {
      sql.run`DELETE FROM sessions WHERE guest = ${guest}`
      meta.cancel(`session ${guest}`)
      // The guest can no longer buy the seats that they hold (see `Seats.ts`).
      const released = sql.all<{ seat: string }>`
        DELETE FROM seats WHERE guest = ${guest} AND status = 'held' RETURNING seat`
      for (const { seat } of released) meta.cancel(`hold ${seat}`)
    }
  },
  HasSession: {
    allow: serverOnly,
    read: (sql, { guest }) => hasSession(sql, guest)
  }
})

/** A guest holds a seat, until they buy it or give it back, or a timer ends the hold. */
import * as Contract from "@effect-raft/core/Contract"
import * as SqlMachine from "@effect-raft/sqlite/SqlMachine"
import * as Schema from "effect/Schema"
import { type Seat, seats, SeatTaken } from "../contract.ts"
import { isGuest, serverOnly } from "./Sessions.ts"

/** Not in the page's contract, so the web cannot call it. */
const internal = { commands: { Release: { payload: { seat: Schema.String } } } }

export const Seats = SqlMachine.implement(Contract.merge(seats, internal), {
  Hold: {
    allow: isGuest,
    apply: (sql, { seat, seconds = 600 }, meta) => {
      if (sql.get`SELECT 1 FROM seats WHERE seat = ${seat}` !== undefined) return { error: new SeatTaken() }
      sql.run`INSERT INTO seats (seat, guest, status) VALUES (${seat}, ${meta.caller.id}, 'held')`
      // A timer. It is replicated, so it survives the loss of this node.
      meta.schedule("Release", { seat }, { after: `${seconds} seconds`, key: `hold ${seat}` })
      return undefined
    }
  },
  Seats: {
    allow: isGuest,
    read: (sql, _, { caller }) => {
      const rows = sql.all<Omit<typeof Seat.Type, "isMine"> & { guest: string }>`
        SELECT seat, status, guest FROM seats ORDER BY seat`
      return rows.map(({ guest, ...seat }) => ({ ...seat, isMine: guest === caller.id }))
    }
  },
  GiveBack: {
    allow: isGuest,
    freesSpace: true,
    apply: (sql, { seat }, meta) => {
      const deleted = sql.run`
        DELETE FROM seats WHERE seat = ${seat} AND guest = ${meta.caller.id} AND status = 'held'`
      // If the guest was not holding the seat, the timer may be that of somebody else's hold.
      if (deleted > 0) meta.cancel(`hold ${seat}`)
    }
  },
  Release: {
    allow: serverOnly,
    apply: (sql, { seat }) => {
      sql.run`DELETE FROM seats WHERE seat = ${seat} AND status = 'held'`
    }
  }
})

import { SqlMachine } from "@effect-raft/sqlite"
import { contract, SeatTaken } from "./contract.ts"

const handlers = SqlMachine.implement(contract, {
  Hold: {
    allow: () => true,
    apply: (sql, { seat }) => {
      const isTaken = sql.get`SELECT 1 FROM seats WHERE seat = ${seat}` !== undefined
      if (isTaken) return { error: new SeatTaken({ seat }) }
      sql.run`INSERT INTO seats VALUES (${seat})`
      return undefined
    }
  },
  HeldSeats: {
    allow: () => true,
    read: (sql) => sql.all<{ seat: string }>`SELECT seat FROM seats ORDER BY seat`.map(({ seat }) => seat)
  }
})

export class SeatShop extends SqlMachine.Service<SeatShop>()("app/SeatShop", {
  migrations: ["CREATE TABLE seats (seat TEXT PRIMARY KEY)"],
  ...handlers
}) {}

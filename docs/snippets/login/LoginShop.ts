import { type Caller, Contract } from "@effect-raft/core"
import { SqlMachine } from "@effect-raft/sqlite"
import { Schema } from "effect"
import { contract } from "./contract.ts"

const isCustomer = (sql: SqlMachine.ReadSql, _payload: unknown, { id, kind }: Caller.Caller) =>
  kind === "web" && id !== null && sql.get`SELECT 1 FROM banned WHERE id = ${id}` === undefined

const ownsSeat = (sql: SqlMachine.ReadSql, seat: string, caller: Caller.Caller) =>
  sql.get`SELECT 1 FROM seats WHERE seat = ${seat} AND owner = ${caller.id}` !== undefined

const Seats = SqlMachine.implement(contract, {
  Hold: {
    allow: isCustomer,
    apply: (sql, { seat }, { caller }) => {
      sql.run`INSERT INTO seats VALUES (${seat}, ${caller.id})`
    }
  },
  Release: {
    allow: (sql, payload, caller) => isCustomer(sql, payload, caller) && ownsSeat(sql, payload.seat, caller),
    freesSpace: true,
    apply: (sql, { seat }) => {
      sql.run`DELETE FROM seats WHERE seat = ${seat}`
    }
  },
  MySeats: {
    allow: isCustomer,
    read: (sql, _payload, { caller }) =>
      sql.all<{ seat: string }>`SELECT seat FROM seats WHERE owner = ${caller.id}`.map(({ seat }) => seat)
  }
})

// `Ban` is only for operators, so it is not in `contract`, whose methods all get HTTP routes.
const bansContract = { commands: { Ban: { payload: { id: Schema.String } } } }
const Bans = SqlMachine.implement(bansContract, {
  Ban: {
    allow: () => false,
    apply: (sql, { id }) => {
      sql.run`INSERT INTO banned VALUES (${id})`
    }
  }
})

export class LoginShop extends SqlMachine.Service<LoginShop>()("app/LoginShop", {
  migrations: [
    "CREATE TABLE seats (seat TEXT PRIMARY KEY, owner TEXT NOT NULL)",
    "CREATE TABLE banned (id TEXT PRIMARY KEY)"
  ],
  ...Contract.merge(Seats, Bans)
}) {}

/** The state machine: all features, on one SQLite database. */
import * as Contract from "@effect-raft/core/Contract"
import * as SqlMachine from "@effect-raft/sqlite/SqlMachine"
import { Orders } from "./features/Orders.ts"
import { Seats } from "./features/Seats.ts"
import { Sessions } from "./features/Sessions.ts"
import { migrations } from "./migrations.ts"

export class Shop extends SqlMachine.Service<Shop>()("tickets/Shop", {
  migrations,
  ...Contract.merge(Sessions, Seats, Orders)
}) {}

import { SqlMachine } from "@effect-raft/sqlite"
import { Inventory } from "./Inventory.ts"

export class InventoryV1 extends SqlMachine.Service<InventoryV1>()("app/Inventory", {
  previous: Inventory,
  migration: "CREATE INDEX orders_of_customer ON orders (customer)"
}) {}

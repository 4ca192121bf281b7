import { MachineWeb } from "@effect-raft/web"
import { Layer } from "effect"
import { contract } from "./contract.ts"
import { caller, Login } from "./Login.ts"
import { Shop } from "./Shop.ts"

export const options = { caller, origins: ["https://tickets.example"] }

export const Routes = Layer.merge(MachineWeb.layer("shop", contract, Shop, options), Login)

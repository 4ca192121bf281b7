import { MachineWeb } from "@effect-raft/web"
import { Layer } from "effect"
import { HttpRouter } from "effect/http"
import { contract } from "./contract.ts"
import { caller, Keys, Login } from "./Login.ts"
import { LoginShop } from "./LoginShop.ts"

export const options = { caller, origins: ["https://tickets.example"] }

export const Routes = Layer.merge(MachineWeb.layer("shop", contract, LoginShop, options), Login).pipe(
  HttpRouter.provideRequest(Keys),
  Layer.provide(Keys)
)

/** The public API. `Release` and `Settle` are not named, so only the timer and the job can call them. */
import * as Caller from "@effect-raft/core/Caller"
import * as MachineHttp from "@effect-raft/web/MachineHttp"
import * as MachineWeb from "@effect-raft/web/MachineWeb"
import * as Effect from "effect/Effect"
import * as HttpApi from "effect/http-api/HttpApi"
import { contract, Shop } from "./Shop.ts"

export const Api = HttpApi.make("tickets").add(MachineHttp.group("shop", contract))

export const Handlers = MachineWeb.layerGroup(Api, "shop", contract, Shop, {
  caller: () => Effect.succeed(Caller.web(null))
})

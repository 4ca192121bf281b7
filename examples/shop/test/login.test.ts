/** Tests the login's routes with real requests and responses, but without a port. */
import * as MachineWeb from "@effect-raft/web/MachineWeb"
import { assert, it } from "@effect/vitest"
import * as HttpRouter from "effect/http/HttpRouter"
import * as HttpServer from "effect/http/HttpServer"
import * as Layer from "effect/Layer"
import { contract } from "../src/contract.ts"
import { caller, Login } from "../src/Login.ts"
import { Shop } from "../src/Shop.ts"

it("a visitor can see their orders only between a login and a logout", async ({ onTestFinished }) => {
  const routes = Layer.merge(Login, MachineWeb.layer("shop", contract, Shop, { caller }))
  const app = Layer.provideMerge(routes, [Shop.layerMemory, HttpServer.layerServices])
  const { dispose, handler } = HttpRouter.toWebHandler(app, { disableLogger: true })
  onTestFinished(dispose)
  const send = (method: string, path: string, cookie = "") =>
    handler(new Request(`http://localhost${path}`, { method, headers: { cookie, host: "localhost" } }))
  assert.strictEqual((await send("GET", "/shop/Orders")).status, 401)

  const login = await send("PUT", "/session")
  assert.strictEqual(login.status, 204)
  const cookie = login.headers.get("set-cookie")!.split(";")[0]
  assert.strictEqual((await send("GET", "/shop/Orders", cookie)).status, 200)

  assert.strictEqual((await send("DELETE", "/session", cookie)).status, 204)
  assert.strictEqual((await send("GET", "/shop/Orders", cookie)).status, 401)
})

/** Tests the login's routes with real requests and responses, but without a port. */
import * as MachineWeb from "@effect-raft/web/MachineWeb"
import { assert, it, onTestFinished } from "@effect/vitest"
import * as HttpRouter from "effect/http/HttpRouter"
import * as HttpServer from "effect/http/HttpServer"
import * as Layer from "effect/Layer"
import { contract } from "../src/contract.ts"
import { caller, Login } from "../src/Login.ts"
import { Shop } from "../src/Shop.ts"

/** Starts the shop for the running test. `logIn` returns the cookie of a new guest. */
const serve = () => {
  const routes = Layer.merge(Login, MachineWeb.layer("shop", contract, Shop, { caller }))
  const app = Layer.provideMerge(routes, [Shop.layerMemory, HttpServer.layerServices])
  const { dispose, handler } = HttpRouter.toWebHandler(app, { disableLogger: true })
  onTestFinished(dispose)
  const send = (method: string, path: string, cookie = "", json?: object) => {
    const headers = { cookie, host: "localhost", "content-type": "application/json" }
    const body = json === undefined ? null : JSON.stringify(json)
    return handler(new Request(`http://localhost${path}`, { method, headers, body }))
  }
  const logIn = async () => {
    const login = await send("PUT", "/session")
    assert.strictEqual(login.status, 204)
    return login.headers.get("set-cookie")!.split(";")[0]
  }
  return { send, logIn }
}

it("a visitor can see their orders only between a login and a logout", async () => {
  const { logIn, send } = serve()
  assert.strictEqual((await send("GET", "/shop/Orders")).status, 401)

  const cookie = await logIn()
  assert.strictEqual((await send("GET", "/shop/Orders", cookie)).status, 200)

  assert.strictEqual((await send("DELETE", "/session", cookie)).status, 204)
  assert.strictEqual((await send("GET", "/shop/Orders", cookie)).status, 401)
})

it("a logout frees the guest's held seats, but not a seat that they are paying for", async () => {
  const { logIn, send } = serve()
  const ann = await logIn()
  const bob = await logIn()
  await send("POST", "/shop/Hold", ann, { seat: "A1" })
  await send("POST", "/shop/Hold", ann, { seat: "A2" })
  await send("POST", "/shop/Checkout", ann, { seat: "A2" })
  await send("POST", "/shop/Hold", bob, { seat: "A3" })

  await send("DELETE", "/session", ann)
  assert.deepEqual(await (await send("GET", "/shop/Seats", bob)).json(), [
    { seat: "A2", status: "paying", isMine: false },
    { seat: "A3", status: "held", isMine: true }
  ])
})

/** Guest sessions. The cookie has a random token, and the guest's id is its hash: a backup logs nobody in. */
import * as Caller from "@effect-raft/core/Caller"
import * as Effect from "effect/Effect"
import * as HttpRouter from "effect/http/HttpRouter"
import type { HttpServerRequest } from "effect/http/HttpServerRequest"
import * as HttpServerResponse from "effect/http/HttpServerResponse"
import { hash, randomUUID } from "node:crypto"
import { sessionLifetime } from "./features/Sessions.ts"
import { Shop } from "./Shop.ts"

const toGuest = (token: string) => hash("sha256", token, "base64url")
const readGuest = ({ cookies: { session } }: HttpServerRequest) => (session ? toGuest(session) : null)

/**
 * Anyone can invent a token, and each caller gets limits of its own. So a token without a session is
 * anonymous.
 */
export const caller = Effect.fnUntraced(function* (request: HttpServerRequest) {
  const guest = readGuest(request)
  const hasSession = guest !== null && (yield* Shop.use((shop) => shop.HasSession({ guest })))
  return Caller.web(hasSession ? guest : null)
})

const setCookie = ({ headers }: HttpServerRequest, token: string) =>
  HttpServerResponse.setCookieUnsafe(HttpServerResponse.empty(), "session", token, {
    path: "/",
    httpOnly: true,
    sameSite: "lax",
    secure: headers["origin"]?.startsWith("https:"),
    maxAge: token === "" ? 0 : sessionLifetime
  })

const logIn = Effect.fnUntraced(function* (request: HttpServerRequest) {
  const shop = yield* Shop
  if ((yield* caller(request)).id !== null) return HttpServerResponse.empty()
  const token = randomUUID()
  yield* shop.StartSession({ guest: toGuest(token) })
  return setCookie(request, token)
})

const logOut = Effect.fnUntraced(function* (request: HttpServerRequest) {
  const guest = readGuest(request)
  if (guest !== null) yield* Shop.use((shop) => shop.EndSession({ guest }))
  return setCookie(request, "")
})

// These routes call as the server, which skips every `allow`. Give other routes `MachineWeb.layerCaller`.
// Not POST, which a form on another site could send.
export const Login = HttpRouter.addAll([
  HttpRouter.route("PUT", "/session", logIn),
  HttpRouter.route("DELETE", "/session", logOut)
])

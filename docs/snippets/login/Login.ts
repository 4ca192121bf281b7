import { Caller } from "@effect-raft/core"
import { Effect } from "effect"
import { HttpRouter, type HttpServerRequest, HttpServerResponse } from "effect/http"
import * as jose from "jose"

// `jwks_uri` and `issuer` are in the provider's /.well-known/openid-configuration.
const keys = jose.createRemoteJWKSet(new URL("https://id.example/jwks"))
const expected = { issuer: "https://id.example", audience: "your-client-id", requiredClaims: ["exp"] }

const isBadToken = (error: unknown) =>
  error instanceof jose.errors.JOSEError && /^ERR_(JWT|JWS|JWKS_NO_MATCH|JOSE_NOT_SUPPORTED)/.test(error.code)

/** The user's id, or null. Fails if the provider's keys cannot be fetched. */
const verify = (token = "") =>
  Effect.tryPromise(() => jose.jwtVerify(token, keys, expected)).pipe(
    Effect.map((verified) => verified.payload.sub ?? null),
    Effect.catch(({ cause }) => (isBadToken(cause) ? Effect.succeed(null) : Effect.die(cause)))
  )

const cookie = { path: "/", httpOnly: true, secure: true, sameSite: "lax" } as const
const setToken = (token: string) =>
  HttpServerResponse.setCookieUnsafe(HttpServerResponse.empty(), "__Host-token", token, cookie)

// Not POST, which a form on another site could send.
export const Login = HttpRouter.addAll([
  HttpRouter.route("PUT", "/session", ({ headers }) => {
    const token = headers["authorization"]?.replace(/^Bearer /, "") ?? ""
    return Effect.map(verify(token), (id) =>
      id === null ? HttpServerResponse.empty({ status: 401 }) : setToken(token)
    )
  }),
  HttpRouter.route("DELETE", "/session", Effect.succeed(setToken("")))
])

export const caller = ({ cookies }: HttpServerRequest.HttpServerRequest) =>
  Effect.map(verify(cookies["__Host-token"]), Caller.web)

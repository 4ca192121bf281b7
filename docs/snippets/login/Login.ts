import { Caller } from "@effect-raft/core"
import { Effect, Layer } from "effect"
import { SecureRandom, Signature } from "effect/crypto"
import { FetchHttpClient, HttpRouter, type HttpServerRequest, HttpServerResponse } from "effect/http"
import { Jwks, Jwt } from "effect/jose"

// `jwks_uri` and `issuer` are in the provider's /.well-known/openid-configuration.
export const Keys = Layer.merge(
  Layer.provide(Jwks.layerRemote({ url: "https://id.example/jwks" }), FetchHttpClient.layer),
  Layer.provide(Signature.layerWebCrypto, SecureRandom.layerWebCrypto)
)

const tokenRequirements: Jwt.VerifyWithKeySetOptions = {
  issuer: "https://id.example",
  audience: "your-client-id",
  algorithms: ["RS256", "ES256"],
  requiredClaims: ["exp"]
}

const badTokenReasons = new Set([
  "InvalidToken",
  "AlgorithmNotAllowed",
  "KeyNotFound",
  "AmbiguousKey",
  "SignatureVerificationFailed",
  "ClaimValidationFailed"
])

/** Returns the user's id, or null for a bad token. Dies if the provider's keys cannot be fetched. */
const verify = (token = "") =>
  Jwt.verifyWithKeySet(Jwt.RegisteredClaims, token, tokenRequirements).pipe(
    Effect.map(({ claims }) => claims.sub ?? null),
    Effect.catch((error) =>
      error._tag === "JoseError" && badTokenReasons.has(error.reason._tag)
        ? Effect.succeed(null)
        : Effect.die(error)
    )
  )

const cookieOptions = { path: "/", httpOnly: true, secure: true, sameSite: "lax" } as const
const respondWithCookie = (token: string) =>
  HttpServerResponse.setCookieUnsafe(HttpServerResponse.empty(), "__Host-token", token, cookieOptions)

// These routes avoid POST, because a form on another site could send that and change who is logged in.
export const Login = HttpRouter.addAll([
  HttpRouter.route("PUT", "/session", ({ headers }) => {
    const token = headers["authorization"]?.replace(/^Bearer /, "") ?? ""
    return Effect.map(verify(token), (userId) =>
      userId === null ? HttpServerResponse.empty({ status: 401 }) : respondWithCookie(token)
    )
  }),
  HttpRouter.route("DELETE", "/session", Effect.succeed(respondWithCookie("")))
])

export const caller = ({ cookies }: HttpServerRequest.HttpServerRequest) =>
  Effect.map(verify(cookies["__Host-token"]), Caller.web)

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
const expected: Jwt.VerifyWithKeySetOptions = {
  issuer: "https://id.example",
  audience: "your-client-id",
  algorithms: ["RS256", "ES256"],
  requiredClaims: ["exp"]
}

const badToken =
  /^(InvalidToken|AlgorithmNotAllowed|KeyNotFound|AmbiguousKey|SignatureVerification|ClaimValidation)/

/** The user's id, or null. Fails if the provider's keys cannot be fetched. */
const verify = (token = "") =>
  Jwt.verifyWithKeySet(Jwt.RegisteredClaims, token, expected).pipe(
    Effect.map(({ claims }) => claims.sub ?? null),
    Effect.catch((error) =>
      error._tag === "JoseError" && badToken.test(error.reason._tag)
        ? Effect.succeed(null)
        : Effect.die(error)
    )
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

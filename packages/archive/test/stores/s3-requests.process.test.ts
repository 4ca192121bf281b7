/** Tests which region and address the S3 object store uses, and what it advises when a server refuses it. */
import dns from "node:dns"
import { writeFileSync } from "node:fs"
import { describe, expect, it, onTestFinished, vi } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as ObjectStore from "../../src/ObjectStore.ts"
import * as MockS3 from "../support/MockS3.ts"

/** The region for which a request is signed. */
const regionOf = ({ headers }: MockS3.Call) => /\/([^/]+)\/s3\/aws4_request/.exec(headers.authorization!)![1]

describe("the region of a store with an endpoint", () => {
  const config = [
    ...["[default]", "# region = commented-out", "region = of-default ; a comment"],
    ...["[profile other]", "region=of-other"],
    ...["[profile both]", "region = of-config"],
    ...["[profile bare]", "output = json", "[sso-session bare]", "region = of-session"]
  ].join("\r\n")

  it.effect.each([
    { expected: "of-default", env: {}, parameters: "" },
    { expected: "of-other", env: { AWS_PROFILE: "other" }, parameters: "" },
    { expected: "of-credentials", env: { AWS_PROFILE: "both" }, parameters: "" },
    { expected: "us-east-1", env: { AWS_PROFILE: "bare" }, parameters: "" },
    { expected: "of-variable", env: { AWS_REGION: "of-variable" }, parameters: "" },
    { expected: "of-url", env: { AWS_REGION: "of-variable" }, parameters: "&region=of-url" }
  ])("is $expected with the variables $env and the parameters $parameters", ({ env, expected, parameters }) =>
    Effect.gen(function* () {
      const s3 = yield* MockS3.start()
      writeFileSync(`${s3.profileDirectory}/config`, config)
      // With AWS_PROFILE, the library takes the keys from the profile, and warns if the variables have some
      // too.
      if ("AWS_PROFILE" in env) vi.stubEnv("AWS_ACCESS_KEY_ID", undefined)
      const keys = "aws_access_key_id = test\naws_secret_access_key = test\n"
      const credentials = `[other]\n${keys}[bare]\n${keys}[both]\n${keys}region = of-credentials\n`
      writeFileSync(`${s3.profileDirectory}/credentials`, credentials)
      for (const [name, value] of Object.entries(env)) vi.stubEnv(name, value)
      yield* (yield* s3.open(parameters)).delete("a")
      expect(s3.calls.map(regionOf)).toEqual([expected])
    })
  )
})

describe("the parameter pathStyle", () => {
  it.effect.each([
    { parameters: "", host: "localhost", path: "/bucket/shop/a" },
    { parameters: "&pathStyle=true", host: "localhost", path: "/bucket/shop/a" },
    { parameters: "&pathStyle=false", host: "bucket.localhost", path: "/shop/a" }
  ])("with $parameters, a request goes to $host and $path", ({ host, parameters, path }) =>
    Effect.gen(function* () {
      const s3 = yield* MockS3.start()
      // Not every system resolves the subdomains of localhost, so all names get the mock's address.
      const { lookup } = dns
      const spy = vi.spyOn(dns, "lookup")
      spy.mockImplementation((_, ...rest) => lookup("127.0.0.1", ...rest))
      onTestFinished(() => spy.mockRestore())
      yield* (yield* s3.open(parameters, "localhost")).delete("a")
      expect(s3.calls).toMatchObject([{ headers: { host: `${host}:${s3.port}` }, path }])
    })
  )

  it.effect("must be true or false", () =>
    Effect.map(Effect.flip(ObjectStore.open("s3://bucket?region=a&pathStyle=no")), ({ message }) => {
      expect(message).toContain("neither true nor false")
    })
  )
})

it.effect.each([
  { status: 403, code: "InvalidAccessKeyId", advice: "Check the credentials" },
  { status: 400, code: "ExpiredToken", advice: "Check the credentials" },
  { status: 403, code: "AccessDenied", advice: "permissions of the credentials" },
  { status: 403, code: "RequestTimeTooSkewed", advice: "clock" },
  { status: 403, code: "InvalidObjectState", advice: "storage class" },
  { status: 400, code: "AuthorizationHeaderMalformed", advice: "?region=NAME" },
  { status: 400, code: "InvalidRequest", advice: "bucket's settings" },
  { status: 404, code: "NoSuchBucket", advice: "Create the bucket" },
  { status: 501, code: "NotImplemented", advice: "does not support" }
])("the refusal $code gets advice for its cause, and no other blame", ({ advice, code, status }) =>
  Effect.gen(function* () {
    const store = yield* (yield* MockS3.start(() => MockS3.refuse(status, code))).open()
    const { message, reason } = yield* Effect.flip(store.delete("a"))
    expect(reason).toBe("Misconfigured")
    expect(message).toContain(`${code} (HTTP ${status})`)
    expect(message).toContain(advice)
    expect(message.includes("credentials")).toBe(advice.includes("credentials"))
    // This is the text of the server's answer.
    expect(message).not.toContain("secret")
  })
)

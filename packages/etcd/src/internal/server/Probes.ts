/** etcd's probes `/health`, `/livez` and `/readyz`, with its parameters and its answers. */
import { isServing } from "@effect-raft/core/unstable"
import * as Effect from "effect/Effect"
import * as HttpServerResponse from "effect/http/HttpServerResponse"
import * as EtcdError from "../protocol/EtcdError.ts"
import type { Backend } from "../services/Backend.ts"

export type Probe = (query: URLSearchParams) => Effect.Effect<HttpServerResponse.HttpServerResponse>

type Check = Effect.Effect<unknown, EtcdError.EtcdError>

/** Returns the probes by their paths. */
export const make = ({ isFull, localHeader, node, read }: Backend): ReadonlyMap<string, Probe> => {
  const linearizableRead: Check = Effect.gen(function* () {
    // The read would wait for a leader for longer than a probe waits.
    if ((yield* node.status).leader === null) return yield* EtcdError.noLeader
    yield* read(() => undefined, "linearizable")
    if (!isServing((yield* node.status).health)) return yield* EtcdError.unhealthy
  })

  const findProblem = Effect.fnUntraced(
    function* (query: URLSearchParams) {
      if (!query.getAll("exclude").includes("NOSPACE") && (yield* isFull)) return "ALARM NOSPACE"
      yield* query.get("serializable") === "true" ? localHeader : linearizableRead
      return ""
    },
    Effect.catch((error) =>
      Effect.succeed(error === EtcdError.noLeader ? "RAFT NO LEADER" : `RANGE ERROR:${error.message}`)
    )
  )
  const health: Probe = (query) =>
    Effect.map(findProblem(query), (reason) =>
      HttpServerResponse.jsonUnsafe(
        { health: String(reason === ""), reason },
        { status: reason === "" ? 200 : 503 }
      )
    )

  return new Map([
    ["/health", health],
    ...withSubpaths("/livez", [["serializable_read", localHeader]]),
    ...withSubpaths("/readyz", [
      // A node whose state has diverged stops, and then fails every read.
      ["data_corruption", localHeader],
      ["serializable_read", localHeader],
      ["linearizable_read", linearizableRead]
    ])
  ])
}

type Checks = ReadonlyArray<readonly [name: string, check: Check]>

const withSubpaths = (path: string, checks: Checks): ReadonlyArray<readonly [string, Probe]> => [
  [path, runChecks(checks)],
  ...checks.map((check) => [`${path}/${check[0]}`, runChecks([check])] as const)
]

const runChecks = (checks: Checks): Probe =>
  Effect.fnUntraced(function* (query) {
    const lines = yield* Effect.forEach(
      checks.filter(([name]) => !query.getAll("exclude").includes(name)),
      ([name, check]) =>
        Effect.match(check, {
          onSuccess: () => `[+]${name} ok\n`,
          onFailure: ({ message }) => `[-]${name} failed: ${message}\n`
        })
    )
    return lines.some((line) => line.startsWith("[-]"))
      ? HttpServerResponse.text(lines.join(""), { status: 503 })
      : HttpServerResponse.text(`${query.has("verbose") ? lines.join("") : ""}ok\n`)
  })

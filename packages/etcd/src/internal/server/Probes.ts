/**
 * etcd's HTTP probes, with the same query parameters and answers as in etcd. `Gateway.ts` serves them. A
 * probe answers 200 if all is well, and 503 otherwise.
 *
 * - `/health` answers in JSON. It fails if the key-value store is full (etcd's alarm NOSPACE), or if the node
 *   cannot serve a linearizable read. `exclude=NOSPACE` ignores a full store. With `serializable=true`, a
 *   read of the local state is enough, so the probe needs no leader.
 * - `/livez` and `/readyz` answer in text. Each runs a list of named _checks_, and `/readyz/NAME` or
 *   `/livez/NAME` runs a single one. `exclude=NAME` skips a check, and `verbose` lists the results even if
 *   all checks pass.
 *
 * `/livez` must not need a leader. Otherwise, after the loss of a quorum, Kubernetes would kill the nodes
 * that have survived.
 */
import { isServing } from "@effect-raft/core/unstable"
import * as Effect from "effect/Effect"
import * as HttpServerResponse from "effect/http/HttpServerResponse"
import * as EtcdError from "../protocol/EtcdError.ts"
import type { Backend } from "../services/Backend.ts"

/** Answers one HTTP request, given its query parameters. */
export type Probe = (query: URLSearchParams) => Effect.Effect<HttpServerResponse.HttpServerResponse>

/** A check passes if its Effect succeeds. */
type Check = Effect.Effect<unknown, EtcdError.EtcdError>
type NamedChecks = ReadonlyArray<readonly [name: string, check: Check]>

/** Returns the probes by their paths. */
export const make = ({ isFull, localHeader, node, read }: Backend): ReadonlyMap<string, Probe> => {
  /** Passes if the node can read its own state, however old that is. Making a header is such a read. */
  const localRead: Check = localHeader

  /** Passes if the node can serve a linearizable read, and its own health says that it is serving. */
  const linearizableRead: Check = Effect.gen(function* () {
    // Without a leader, fail at once. The read would wait for one, and the probe's client would time out
    // first.
    if ((yield* node.status).leader === null) return yield* EtcdError.noLeader
    yield* read(() => undefined, "linearizable")
    if (!isServing((yield* node.status).health)) return yield* EtcdError.unhealthy
  })

  /** Returns the `reason` with which `/health` fails, in etcd's words, or "" if the node is healthy. */
  const findProblem = Effect.fnUntraced(
    function* (query: URLSearchParams) {
      if (!isExcluded(query, "NOSPACE") && (yield* isFull)) return "ALARM NOSPACE"
      const isSerializable = query.get("serializable") === "true"
      yield* isSerializable ? localRead : linearizableRead
      return ""
    },
    Effect.catch((error) =>
      Effect.succeed(error === EtcdError.noLeader ? "RAFT NO LEADER" : `RANGE ERROR:${error.message}`)
    )
  )
  const health: Probe = (query) =>
    Effect.map(findProblem(query), (reason) => {
      const isHealthy = reason === ""
      // etcd sends `health` as a string, not as a boolean.
      return HttpServerResponse.jsonUnsafe(
        { health: String(isHealthy), reason },
        { status: isHealthy ? 200 : 503 }
      )
    })

  return new Map([
    ["/health", health],
    ...probesWithSubpaths("/livez", [["serializable_read", localRead]]),
    ...probesWithSubpaths("/readyz", [
      // A node stops when it finds that its state differs from that of its peers, and then fails every read.
      // So a local read is enough to detect corruption.
      ["data_corruption", localRead],
      ["serializable_read", localRead],
      ["linearizable_read", linearizableRead]
    ])
  ])
}

const isExcluded = (query: URLSearchParams, name: string): boolean => query.getAll("exclude").includes(name)

/** Returns a probe at `path` that runs all checks, and one at `path/NAME` for each single check. */
const probesWithSubpaths = (path: string, checks: NamedChecks): ReadonlyArray<readonly [string, Probe]> => [
  [path, probeOf(checks)],
  ...checks.map(([name, check]) => [`${path}/${name}`, probeOf([[name, check]])] as const)
]

/**
 * A probe that runs the checks one after another, also after one has failed. Its report has a line for each,
 * which begins with `[+]` if the check has passed, and with `[-]` if it has failed.
 */
const probeOf = (checks: NamedChecks): Probe =>
  Effect.fnUntraced(function* (query) {
    const selected = checks.filter(([name]) => !isExcluded(query, name))
    const lines = yield* Effect.forEach(selected, ([name, check]) =>
      Effect.match(check, {
        onSuccess: () => `[+]${name} ok\n`,
        onFailure: ({ message }) => `[-]${name} failed: ${message}\n`
      })
    )
    const report = lines.join("")
    const hasFailed = lines.some((line) => line.startsWith("[-]"))
    if (hasFailed) return HttpServerResponse.text(report, { status: 503 })
    return HttpServerResponse.text(query.has("verbose") ? `${report}ok\n` : "ok\n")
  })

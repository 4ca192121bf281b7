/** Real etcd, other binaries that use its API, and nodes of the store for them. */
import * as EtcdClient from "@effect-raft/etcd/EtcdClient"
import * as Effect from "effect/Effect"
import * as Schedule from "effect/Schedule"
import { existsSync } from "node:fs"
import { homedir } from "node:os"
import { delimiter, join } from "node:path"
import { inspect } from "node:util"
import { scale } from "../../tools/vitest/Scale.ts"
import * as Ports from "@effect-raft/cli/cluster/Ports"
import * as Command from "../support/Command.ts"
import * as Serving from "../support/Serving.ts"

export const isRoot = process.getuid?.() === 0

/** A `TEST_SCALE` above 1 asks for more kills and changes. */
export const isShort = scale <= 1

/** Where .ci/install-clients puts the binaries. */
const installed = join(isRoot ? "/var/cache" : join(homedir(), ".cache"), "effect-raft-clients", "bin")

/** Fails the test with what to install, if the binary is missing. */
export const find = (name: string): string => {
  const found = [installed, ...(process.env["PATH"] ?? "").split(delimiter)]
    .map((directory) => join(directory, name))
    .find(existsSync)
  if (found === undefined)
    throw new Error(
      `${name} is not installed. On Debian, run .ci/install-clients. Elsewhere, put etcd and etcdctl 3.5, ` +
        "kube-apiserver, kube-controller-manager and kubectl 1.34, Helm 4, Patroni 4, SeaweedFS, PostgreSQL, promtool, HAProxy and Caddy on the PATH"
    )
  return found
}

export const start = (name: string, args: ReadonlyArray<string>, input = "") =>
  Command.startProgram(find(name), args, {}, input)

/** Runs a binary to its end. Succeeds with its standard output, or fails with all that it has printed. */
export const run = Effect.fnUntraced(function* (name: string, args: ReadonlyArray<string>, input?: string) {
  const { ended, stderr, stdout } = yield* start(name, args, input)
  const code = yield* ended
  if (code === 0) return stdout()
  return yield* Effect.fail(`${name} ${args.join(" ")} exited with ${code}: ${stdout()}${stderr()}`)
}, Effect.scoped)

/**
 * Retries until the effect succeeds with a value that is accepted. After two minutes, it fails with the last
 * result.
 */
export const eventually = <A, E, R>(
  effect: Effect.Effect<A, E, R>,
  accept: (value: A) => boolean = () => true
) =>
  effect.pipe(
    Effect.filterOrFail(accept, (value) => `still ${inspect(value)}, expected ${String(accept)}`),
    Effect.retry(Schedule.spaced("250 millis").pipe(Schedule.upTo({ duration: "2 minutes" })))
  )

/** A client, once the endpoint serves linearizable reads. */
export const connect = Effect.fnUntraced(function* (endpoint: string) {
  const client = yield* EtcdClient.make({ endpoint })
  yield* Effect.retry(client.call("Range", { key: Uint8Array.of(0) }), Schedule.spaced("50 millis"))
  return client
})

/** One member of real etcd. Returns its URL. */
export const startEtcd = Effect.gen(function* () {
  const directory = yield* Command.temporaryDirectory
  const base = yield* Effect.orDie(Ports.reserve((port) => [port, port + 1]))
  const [url, peer] = [`http://127.0.0.1:${base}`, `http://127.0.0.1:${base + 1}`]
  yield* Command.startProgram(find("etcd"), [
    ...["--data-dir", directory, "--log-level", "error", "--unsafe-no-fsync"],
    ...["--listen-client-urls", url, "--advertise-client-urls", url],
    ...[
      "--listen-peer-urls",
      peer,
      "--initial-advertise-peer-urls",
      peer,
      "--initial-cluster",
      `default=${peer}`
    ]
  ])
  return url
})

export const urlOf = ({ etcdPort }: Serving.NodeSpec): string => `http://127.0.0.1:${etcdPort}`

/** Starts a node with the etcd API, also again after a kill. */
export const serve = (place: Serving.NodeSpec) =>
  Serving.serveWith(place, ["--etcd", `127.0.0.1:${place.etcdPort}`])

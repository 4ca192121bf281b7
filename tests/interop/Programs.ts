/**
 * Finds and runs the third-party programs of the interoperability tests, such as etcd, kubectl and HAProxy.
 * It also starts nodes of our key-value store that serve etcd's API, and connects clients to either.
 *
 * A process that is started here is killed when its Scope closes. If a program is not installed, the test
 * fails.
 */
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

/** Whether the tests run as the user root. */
export const isRoot = process.getuid?.() === 0

/**
 * Whether the tests run in their short form. With a `TEST_SCALE` above 1, they kill more nodes and write
 * more.
 */
export const isShort = scale <= 1

/** Where .ci/install-clients puts the binaries. */
const installDirectory = join(isRoot ? "/var/cache" : join(homedir(), ".cache"), "effect-raft-clients", "bin")

/** Returns the path of a binary. If it is missing, this throws an error that says what to install. */
export const find = (name: string): string => {
  const found = [installDirectory, ...(process.env["PATH"] ?? "").split(delimiter)]
    .map((directory) => join(directory, name))
    .find(existsSync)
  if (found === undefined)
    throw new Error(
      `${name} is not installed. On Debian, run .ci/install-clients. Elsewhere, put etcd and etcdctl 3.5, ` +
        "kube-apiserver, kube-controller-manager and kubectl 1.34, Helm 4, Patroni 4, SeaweedFS, PostgreSQL, promtool, HAProxy and Caddy on the PATH"
    )
  return found
}

/** Starts a binary without waiting for its end. `input` is its standard input. */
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
 * Repeats an effect until it succeeds with a value for which `accept` is true, and returns that value. After
 * two minutes, it fails with the last error, or with a description of the last value.
 */
export const eventually = <A, E, R>(
  effect: Effect.Effect<A, E, R>,
  accept: (value: A) => boolean = () => true
) =>
  effect.pipe(
    Effect.filterOrFail(accept, (value) => `still ${inspect(value)}, expected ${String(accept)}`),
    Effect.retry(Schedule.spaced("250 millis").pipe(Schedule.upTo({ duration: "2 minutes" })))
  )

/** Returns a client for etcd's API, as soon as the endpoint serves linearizable reads. */
export const connect = Effect.fnUntraced(function* (endpoint: string) {
  const client = yield* EtcdClient.make({ endpoint })
  yield* Effect.retry(client.call("Range", { key: Uint8Array.of(0) }), Schedule.spaced("50 millis"))
  return client
})

/**
 * Starts a cluster of real etcd with one member, and returns its URL. It does not wait until etcd is ready.
 */
export const startEtcd = Effect.gen(function* () {
  const directory = yield* Command.temporaryDirectory
  const basePort = yield* Effect.orDie(Ports.reserve((port) => [port, port + 1]))
  const clientUrl = `http://127.0.0.1:${basePort}`
  const peerUrl = `http://127.0.0.1:${basePort + 1}`
  yield* Command.startProgram(find("etcd"), [
    ...["--data-dir", directory, "--log-level", "error", "--unsafe-no-fsync"],
    ...["--listen-client-urls", clientUrl, "--advertise-client-urls", clientUrl],
    ...["--listen-peer-urls", peerUrl, "--initial-advertise-peer-urls", peerUrl],
    ...["--initial-cluster", `default=${peerUrl}`]
  ])
  return clientUrl
})

/** The URL at which one of our nodes serves etcd's API. */
export const etcdUrlOf = ({ etcdPort }: Serving.NodeSpec): string => `http://127.0.0.1:${etcdPort}`

/** Starts one of our nodes with etcd's API. Calling it again with the same spec restarts a killed node. */
export const serve = (spec: Serving.NodeSpec) =>
  Serving.serveWith(spec, ["--etcd", `127.0.0.1:${spec.etcdPort}`])

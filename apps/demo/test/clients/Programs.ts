/** Real etcd, other programs that use its API, and nodes of the store for them. */
import * as EtcdClient from "@effect-raft/etcd/EtcdClient"
import * as Effect from "effect/Effect"
import * as Schedule from "effect/Schedule"
import { existsSync } from "node:fs"
import { delimiter, join } from "node:path"
import * as Ports from "../../src/cluster/Ports.ts"
import * as Command from "../Command.ts"
import * as Serving from "../Serving.ts"

/** Fails the test with what to install, if the program is not on the PATH. */
export const find = (name: string): string => {
  const found = (process.env["PATH"] ?? "")
    .split(delimiter)
    .map((directory) => join(directory, name))
    .find(existsSync)
  if (found === undefined)
    throw new Error(
      `${name} is not on the PATH. See "Tests with real clients" in docs/guides/etcd.md for what to install`
    )
  return found
}

/** A client, once the endpoint serves linearizable reads. */
export const connect = Effect.fnUntraced(function* (endpoint: string) {
  const client = yield* EtcdClient.make({ endpoint })
  yield* Effect.retry(client.call("Range", { key: Uint8Array.of(0) }), Schedule.spaced("50 millis"))
  return client
})

/** One member of real etcd. Returns its URL. */
export const startEtcd = Effect.gen(function* () {
  const directory = yield* Command.temporaryDirectory
  const base = yield* Effect.orDie(Ports.freeBase((port) => [port, port + 1]))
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

export const urlOf = ({ etcdPort }: Serving.Place): string => `http://127.0.0.1:${etcdPort}`

/** Starts a node with the etcd API, also again after a kill. */
export const serve = (place: Serving.Place) =>
  Serving.serveWith(place, ["--etcd", `127.0.0.1:${place.etcdPort}`])

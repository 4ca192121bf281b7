/** A real S3 server, SeaweedFS. */
import * as ObjectStore from "@effect-raft/archive/ObjectStore"
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import { vi } from "vitest"
import * as Ports from "@effect-raft/cli/cluster/Ports"
import * as Command from "../support/Command.ts"
import * as Programs from "./Programs.ts"

/** Its credentials are in the environment until the scope closes. */
export const start = Effect.gen(function* () {
  yield* Effect.addFinalizer(() => Effect.sync(() => vi.unstubAllEnvs()))
  // The server makes these its administrator, whose first upload creates the bucket.
  vi.stubEnv("AWS_ACCESS_KEY_ID", "test-id")
  vi.stubEnv("AWS_SECRET_ACCESS_KEY", "test-secret")
  const directory = yield* Command.temporaryDirectory
  const ports = ["s3", "master", "volume", "filer"].flatMap((part) => [`${part}.port`, `${part}.port.grpc`])
  const base = yield* Ports.reserve((from) => ports.map((_, at) => from + at))
  const server = yield* Programs.start("weed", [
    ...["-logtostderr", "server", "-s3", `-dir=${directory}`, "-ip=127.0.0.1", "-ip.bind=127.0.0.1"],
    ...["-master.telemetry=false", "-master.peers=none", "-s3.port.iceberg=0"],
    ...["-master.volumeSizeLimitMB=64", "-volume.max=32"],
    ...["s3", "filer"].map((part) => `-${part}.localSocket=${directory}/${part}.sock`),
    ...ports.map((flag, at) => `-${flag}=${base + at}`)
  ])
  const toUrl = (prefix: string) => `s3://archive/${prefix}?endpoint=http://127.0.0.1:${base}`
  const store = yield* ObjectStore.open(toUrl("ready"))
  yield* Effect.raceFirst(
    Programs.eventually(store.put("ready", Stream.succeed(new Uint8Array(4096)))),
    Effect.flatMap(server.ended, () => Effect.fail(server.stderr()))
  )
  return { server, toUrl }
})

/**
 * Starts a real S3 server, SeaweedFS, for the tests of the archive, to which a cluster uploads its backups
 * and its log.
 */
import * as ObjectStore from "@effect-raft/archive/ObjectStore"
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import { vi } from "vitest"
import * as Ports from "@effect-raft/cli/cluster/Ports"
import * as Command from "../support/Command.ts"
import * as Programs from "./Programs.ts"

/**
 * The flags for the server's ports. Each of its four parts has one port for HTTP, and one for gRPC. The first
 * flag is that of the S3 API.
 */
const portFlags = ["s3", "master", "volume", "filer"].flatMap((part) => [`${part}.port`, `${part}.port.grpc`])

/**
 * Starts the server, and waits until it accepts uploads. Returns its process, and `toUrl`, which makes the
 * URL for a prefix in the bucket "archive".
 *
 * Until the Scope closes, the credentials are in this process's environment, from which child processes
 * inherit them.
 */
export const start = Effect.gen(function* () {
  yield* Effect.addFinalizer(() => Effect.sync(() => vi.unstubAllEnvs()))
  // The server inherits these credentials too, and makes them those of its administrator.
  vi.stubEnv("AWS_ACCESS_KEY_ID", "test-id")
  vi.stubEnv("AWS_SECRET_ACCESS_KEY", "test-secret")

  const directory = yield* Command.temporaryDirectory
  // The client library must use neither the developer's profile nor the metadata service of EC2.
  vi.stubEnv("AWS_CONFIG_FILE", `${directory}/aws-config`)
  vi.stubEnv("AWS_SHARED_CREDENTIALS_FILE", `${directory}/aws-credentials`)
  vi.stubEnv("AWS_EC2_METADATA_DISABLED", "true")

  const basePort = yield* Ports.reserve((base) => portFlags.map((_, offset) => base + offset))
  const server = yield* Programs.start("weed", [
    ...["-logtostderr", "server", "-s3", `-dir=${directory}`, "-ip=127.0.0.1", "-ip.bind=127.0.0.1"],
    ...["-master.telemetry=false", "-master.peers=none", "-s3.port.iceberg=0"],
    ...["-master.volumeSizeLimitMB=64", "-volume.max=32"],
    ...["s3", "filer"].map((part) => `-${part}.localSocket=${directory}/${part}.sock`),
    ...portFlags.map((flag, offset) => `-${flag}=${basePort + offset}`)
  ])
  const toUrl = (prefix: string) => `s3://archive/${prefix}?endpoint=http://127.0.0.1:${basePort}`

  // Retry an upload until it succeeds, or until the server exits. The administrator's first upload also
  // creates the bucket.
  const store = yield* ObjectStore.open(toUrl("ready"))
  yield* Effect.raceFirst(
    Programs.eventually(store.put("ready", Stream.succeed(new Uint8Array(4096)))),
    Effect.flatMap(server.ended, () => Effect.fail(server.stderr()))
  )
  return { server, toUrl }
})

/**
 * Opens a connection of `EtcdClient`, which is a client of grpc-js with our settings and TLS credentials.
 * `EtcdClient` loads grpc-js on demand and passes it in, so this file imports only its types.
 */
import type { makeCredentials } from "@effect-raft/transport-tcp/unstable"
import type * as Grpc from "@grpc/grpc-js"
import type * as Effect from "effect/Effect"
import { isIP } from "node:net"
import { createSecureContext } from "node:tls"

/** The files of the option `tls`, which are reloaded in the background. */
export type LoadedTlsFiles = Effect.Success<ReturnType<typeof makeCredentials>>
/** The contents of those files. `pem()` returns the same object until they change. */
type Pem = ReturnType<LoadedTlsFiles["pem"]>

/** The server to which a client connects. */
export interface Target {
  /** The host and the port. */
  readonly address: string
  readonly host: string
  readonly usesTls: boolean
  /** The check of the server's certificate, with TLS. */
  readonly verify: Grpc.VerifyOptions
}

interface Connection {
  readonly client: Grpc.Client
  /** The contents of the TLS files with which `client` was created. */
  readonly pem: Pem | undefined
}

/** Creates a client of grpc-js, which connects on its first call. */
export const openConnection = (
  grpc: typeof Grpc,
  { address, host, usesTls, verify }: Target,
  pem: Pem | undefined
): Connection => {
  const credentials = usesTls ? makeTlsCredentials(grpc, verify, pem) : grpc.credentials.createInsecure()
  // grpc-js would send an IP address as the server's name in the TLS handshake (SNI), which Node refuses. So
  // it gets a placeholder to send instead.
  const nameOverride =
    usesTls && isIP(host) !== 0 ? { "grpc.ssl_target_name_override": "address.invalid" } : {}
  return { pem, client: new grpc.Client(address, credentials, { ...grpcSettings, ...nameOverride }) }
}

/** Without the option `tls`, the client has no certificate, and trusts the default CAs of grpc-js. */
const makeTlsCredentials = (
  grpc: typeof Grpc,
  verify: Grpc.VerifyOptions,
  pem: Pem | undefined
): Grpc.ChannelCredentials =>
  pem === undefined
    ? grpc.credentials.createSsl(null, null, null, verify)
    : grpc.credentials.createFromSecureContext(createSecureContext(pem), verify)

const grpcSettings: Grpc.ClientOptions = {
  "grpc.enable_channelz": 0,
  // A service config, which grpc-js would look for in DNS, can ask for retries. Without one, grpc-js repeats
  // only a call that no handler has seen, as after a GOAWAY.
  "grpc.service_config_disable_resolution": 1,
  // A call can be repeated only if its request fits in this buffer. The default of 1 MiB is less than etcd
  // accepts.
  "grpc.per_rpc_retry_buffer_size": 4 * 1024 * 1024,
  "grpc.enable_http_proxy": 0,
  // Each client has its own connection. By default, grpc-js shares connections within the process.
  "grpc.use_local_subchannel_pool": 1,
  // The response to a range can be far larger than the default of 4 MiB.
  "grpc.max_receive_message_length": 256 * 1024 * 1024,
  "grpc.initial_reconnect_backoff_ms": 100,
  "grpc.max_reconnect_backoff_ms": 1000
}

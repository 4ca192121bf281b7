/**
 * Mutual TLS with certificates in files, as the transports use it (docs/guides/tls.md). An HTTPS client can use
 * the same certificates through {@link make}, and a server through `Listener`.
 *
 * The files are read again every ten seconds. To renew a certificate, replace the files; new connections use the new one.
 *
 * @since 0.1.0
 */
export {
  checkServer,
  type Credentials,
  CredentialsInvalid,
  isLoopback,
  make,
  type Proof,
  ReloadRequested,
  type TlsFiles
} from "./internal/tls/Credentials.ts"
export { toCaller } from "./internal/tls/CertificateCaller.ts"

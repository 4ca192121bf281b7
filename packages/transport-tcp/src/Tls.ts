/**
 * Mutual TLS with certificates in files, as the transports use it (docs/guides/operate/tls.md).
 *
 * The files are reloaded every ten seconds. To renew a certificate, replace the files; new connections use
 * the new one.
 *
 * @since 0.1.0
 */
export { CredentialsInvalid, type TlsFiles } from "./internal/tls/CredentialFiles.ts"

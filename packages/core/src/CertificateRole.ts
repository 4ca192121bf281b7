/**
 * What the owner of a certificate may do.
 *
 * Each node checks the role for every request that arrives on its own ports, before the request reaches the
 * group. Traffic between nodes needs the role `node`. A command can name the role that it needs.
 * docs/guides/operate/tls.md has a table of the roles.
 *
 * @since 0.1.0
 */
import * as Context from "effect/Context"
import * as Layer from "effect/Layer"
import * as Schema from "effect/Schema"

const roles = ["reader", "writer", "operator", "node"] as const

/**
 * Each role includes the permissions of the roles listed before it.
 *
 * @since 0.1.0
 * @category models
 */
export const CertificateRole = Schema.Literals(roles)
export type CertificateRole = typeof CertificateRole.Type

/**
 * Whether a client with `role` has the permissions of the role `needed`. It is false if either is unknown.
 *
 * @since 0.1.0
 * @category functions
 */
export const includes = (role: CertificateRole, needed: CertificateRole): boolean =>
  roles.includes(needed) && roles.indexOf(role) >= roles.indexOf(needed)

/**
 * The names in a certificate, as in Node's `X509Certificate`.
 *
 * @since 0.1.0
 * @category models
 */
export interface Certificate {
  /** `OU=reader` and `CN=backup` on two lines, or on one line with ` + ` between them. */
  readonly subject: string | undefined
  readonly subjectAltName: string | undefined
  readonly issuer: string
}

/**
 * Finds the role in a certificate; `undefined` if it has none.
 *
 * @since 0.1.0
 * @category models
 */
export type RoleOf = (certificate: Certificate) => CertificateRole | undefined

/**
 * Reads the role from the organizational unit. If there are several roles, the least privileged one applies.
 * Special characters in a name are escaped, so a common name cannot pass for a unit.
 */
const ofUnits: RoleOf = ({ subject }) => {
  const names = subject?.toLowerCase().split(/\n| \+ /)
  return roles.find((role) => names?.includes(`ou=${role}`))
}

/**
 * How the nodes and HTTP servers of an application find the role in a certificate. Default: the
 * organizational unit.
 *
 * @since 0.1.0
 * @category functions
 */
export const RoleOf = Context.Reference<RoleOf>("@effect-raft/core/CertificateRole/RoleOf", {
  defaultValue: () => ofUnits
})

/**
 * Lets the application decide which clients may send commands and queries, instead of relying on the
 * organizational unit. Provide it to everything that listens. The nodes' own certificates need the role
 * `node`:
 *
 * ```ts
 * NodeRaft.layer(Counter, { ... }).pipe(
 *   Layer.provide(CertificateRole.layer(({ subject = "" }) => (/^CN=n[123]$/m.test(subject) ? "node" : "reader")))
 * )
 * ```
 *
 * @since 0.1.0
 * @category layers
 */
export const layer = (roleOf: RoleOf): Layer.Layer<never> => Layer.succeed(RoleOf, roleOf)

/**
 * The role of the other end of a connection, or `null` if it has no permissions. `own` is this end's
 * certificate.
 *
 * If `own` has a role, every other certificate needs one too. Otherwise a certificate without a role has full
 * access.
 *
 * @since 0.1.0
 * @category constructors
 */
export const ofPeer = (
  certificate: Certificate | undefined,
  own: Certificate | undefined,
  roleOf: RoleOf
): CertificateRole | null => {
  if (certificate === undefined) return null
  const role = roleOf(certificate)
  if (role !== undefined) return role
  // A connection that has ended does not have its certificates any more.
  return own === undefined || roleOf(own) !== undefined ? null : "node"
}

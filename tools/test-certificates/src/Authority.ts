/**
 * A certificate authority (CA) for tests of TLS. Each test makes the certificates that it needs, so none are
 * committed. Node can read certificates but not create them, so this module uses `node-forge`, and no
 * `openssl` has to be installed.
 *
 * Generating an RSA key takes most of the time, so all certificates share one key, including those of the
 * CAs. Two CAs therefore differ only in their names: give a CA that must not be trusted a name of its own. A
 * test that needs a key that does not match calls {@link unrelatedKey}.
 */
import forge from "node-forge"
import * as NodeCrypto from "node:crypto"
import * as NodeFs from "node:fs"
import * as NodePath from "node:path"

/** The three files that a node or a client is started with. */
export interface Files {
  readonly certFile: string
  readonly keyFile: string
  readonly caFile: string
}

/** The contents of a certificate to create. Only the name is required. */
export interface CertificateOptions {
  /** The subject's common name. */
  readonly name: string
  /** The subject's organizational unit, which holds the role, or `null` for none. Default: "node". */
  readonly role?: string | null
  /** The DNS names among the subject alternative names. Default: the common name. */
  readonly dnsNames?: ReadonlyArray<string>
  /** The IP address among the subject alternative names. Default: 127.0.0.1. */
  readonly ip?: string
  /** When the certificate becomes valid, in milliseconds from now. Default: an hour ago. */
  readonly fromMillis?: number
  /** When it expires, in milliseconds from now. Default: in a day. */
  readonly toMillis?: number
  /** Its extended key usages. Default: both. */
  readonly usages?: ReadonlyArray<"clientAuth" | "serverAuth">
}

interface CertificateWithKeys {
  readonly certificate: forge.pki.Certificate
  readonly keys: Keys
}

interface Keys {
  readonly privatePem: string
  readonly private: forge.pki.rsa.PrivateKey
  readonly public: forge.pki.rsa.PublicKey
}

const makeKeys = (): Keys => {
  const { privateKey, publicKey } = NodeCrypto.generateKeyPairSync("rsa", {
    modulusLength: 2048,
    privateKeyEncoding: { type: "pkcs1", format: "pem" },
    publicKeyEncoding: { type: "spki", format: "pem" }
  })
  return {
    privatePem: privateKey,
    private: forge.pki.privateKeyFromPem(privateKey),
    public: forge.pki.publicKeyFromPem(publicKey)
  }
}

let cachedKeys: Keys | undefined

/** The key pair of all certificates, which is generated on first use. */
const sharedKeys = (): Keys => {
  cachedKeys ??= makeKeys()
  return cachedKeys
}

/** A CA, which signs certificates and can write them to files. */
export class Authority {
  readonly name: string
  /** The CA's own certificate, and the keys with which it signs. */
  private readonly own: CertificateWithKeys
  private readonly parent: Authority | undefined

  /**
   * Creates a self-signed root CA or, with a `parent`, an intermediate one. `validity` applies to the CA's
   * own certificate, and has the defaults of {@link CertificateOptions}.
   */
  constructor(
    name = "test authority",
    parent?: Authority,
    validity: Pick<CertificateOptions, "fromMillis" | "toMillis"> = {}
  ) {
    this.name = name
    this.parent = parent
    const keys = sharedKeys()
    const certificate = makeUnsigned({ name, role: null, ...validity }, keys)
    const issuer = parent?.own.certificate ?? certificate
    certificate.setIssuer(issuer.subject.attributes)
    certificate.setExtensions([{ name: "basicConstraints", cA: true, critical: true }])
    // All keys are the same, so for an intermediate CA this is also its parent's signature.
    certificate.sign(keys.private, forge.md.sha256.create())
    this.own = { certificate, keys }
  }

  /** The CA's own certificate, in PEM. */
  get pem(): string {
    return forge.pki.certificateToPem(this.own.certificate)
  }

  /** Creates and signs a certificate for a node or a client, and returns it in PEM. */
  sign(wanted: CertificateOptions): string {
    const certificate = makeUnsigned(wanted, sharedKeys())
    certificate.setIssuer(this.own.certificate.subject.attributes)
    const usages = wanted.usages ?? ["clientAuth", "serverAuth"]
    const dnsNames = (wanted.dnsNames ?? [wanted.name]).map((value) => ({
      type: altNameTypes.dnsName,
      value
    }))
    certificate.setExtensions([
      { name: "basicConstraints", cA: false },
      { name: "extKeyUsage", ...Object.fromEntries(usages.map((usage) => [usage, true])) },
      {
        name: "subjectAltName",
        altNames: [...dnsNames, { type: altNameTypes.ipAddress, ip: wanted.ip ?? "127.0.0.1" }]
      }
    ])
    certificate.sign(this.own.keys.private, forge.md.sha256.create())
    return forge.pki.certificateToPem(certificate)
  }

  /**
   * Signs a certificate, and writes it, its key and the CA to trust into `directory`. The files are named
   * after `wanted.name`. An intermediate CA appends its own certificate to the new one, to form the chain,
   * and writes its parent as the CA to trust.
   */
  issue(directory: string, wanted: CertificateOptions): Files {
    const files = {
      certFile: NodePath.join(directory, `${wanted.name}.crt`),
      keyFile: NodePath.join(directory, `${wanted.name}.key`),
      caFile: NodePath.join(directory, `${wanted.name}.ca.crt`)
    }
    const intermediatePem = this.parent === undefined ? "" : this.pem
    NodeFs.writeFileSync(files.certFile, this.sign(wanted) + intermediatePem)
    NodeFs.writeFileSync(files.keyFile, sharedKeys().privatePem, { mode: 0o600 })
    NodeFs.writeFileSync(files.caFile, (this.parent ?? this).pem)
    return files
  }
}

/** Generates a valid private key, in PEM, that matches none of the certificates. */
export const unrelatedKey = (): string => makeKeys().privatePem

/** The tags of subject alternative names (RFC 5280, section 4.2.1.6). */
const altNameTypes = { dnsName: 2, ipAddress: 7 }

const hourMillis = 3_600_000

/**
 * A certificate with its key, serial number, validity and subject. The caller adds the issuer and the
 * extensions, and signs it.
 */
const makeUnsigned = (
  { name, fromMillis, role = "node", toMillis }: CertificateOptions,
  keys: Keys
): forge.pki.Certificate => {
  const certificate = forge.pki.createCertificate()
  const nowMillis = Date.now()
  certificate.publicKey = keys.public
  // DER requires a positive number without leading zero bytes. The first byte, 01, ensures both.
  certificate.serialNumber = `01${NodeCrypto.randomBytes(8).toString("hex")}`
  certificate.validity.notBefore = new Date(nowMillis + (fromMillis ?? -hourMillis))
  certificate.validity.notAfter = new Date(nowMillis + (toMillis ?? 24 * hourMillis))
  const units = role === null ? [] : [{ name: "organizationalUnitName", value: role }]
  certificate.setSubject([...units, { name: "commonName", value: name }])
  return certificate
}

/**
 * Says why `PeerDialer` could not connect to a peer, in one text for the node's status and one for the log.
 *
 * Anybody who may read the status sees its text, so that text must not quote an unauthenticated process at
 * the peer's address. Only the log has those details.
 */
import type { PeerError } from "../tls/PeerError.ts"
import type { Security } from "../tls/Security.ts"

export interface DialFailure {
  /** Whether this failure is to be expected while the peer restarts. */
  readonly isNormalInRestart: boolean
  /** Completes "No connection with the peer: …" in the status. */
  readonly statusReason: string
  readonly logText: string
}

/**
 * Matches the fixed phrases with which `tls/Proof.ts` says why it rejects a certificate. A problem quotes
 * only the phrase, because the rest of that message contains the certificate's names, which its maker can
 * choose.
 */
const certificateFlaws =
  /has expired|is not valid yet|is signed by an authority that this end does not trust|is not signed by the authority that it names|has no role/

export const describeFailure = (error: PeerError, peerName: string, security: Security): DialFailure => {
  const { message } = error
  // Without TLS, any program at the peer's address could have chosen the words in a refusal.
  const withDetailIfTrusted = (summary: string) =>
    security._tag === "Tls" ? `${summary}: ${message}` : `${summary}, and the log says why`
  switch (error._tag) {
    case "DialFailed":
    case "ConnectionLost":
      return {
        isNormalInRestart: true,
        statusReason: message,
        logText: `No connection with ${peerName}: ${message}`
      }
    case "NotOpenYet":
      return {
        isNormalInRestart: true,
        statusReason: withDetailIfTrusted("the two nodes can't accept each other yet"),
        logText: `No connection with ${peerName}: ${message}`
      }
    case "NotAPeer":
      return {
        isNormalInRestart: false,
        statusReason: "another program answers at that address",
        logText: `The server that answers for ${peerName} is not a peer: ${message}`
      }
    case "CertificateRejected": {
      const flaw =
        certificateFlaws.exec(message)?.[0] ?? "is not accepted for that node, and the log says why"
      return {
        isNormalInRestart: false,
        statusReason: `its certificate, or one in its chain, ${flaw}`,
        logText: `The node that answers for ${peerName} is not trusted: ${message}`
      }
    }
    case "Refused":
      if (error.byThisNode === true)
        return {
          isNormalInRestart: false,
          statusReason: withDetailIfTrusted("this node refuses it"),
          logText: `This node refuses ${peerName}: ${message}`
        }
      return {
        isNormalInRestart: false,
        statusReason: withDetailIfTrusted("it refuses this node"),
        logText: `${peerName} refuses this node: ${message}`
      }
  }
}

/**
 * The payload of an `Upgrade` entry: the new version of its state machine as a little-endian float64. The
 * first entry of a machine creates it, so an upgrade to the current version does only that. The version -1
 * removes the machine.
 */
import * as Schema from "effect/Schema"

export const removed = -1

const versionBytes = 8

export const toPayload = (version: number): Uint8Array => {
  const bytes = new Uint8Array(versionBytes)
  new DataView(bytes.buffer).setFloat64(0, version, true)
  return bytes
}

/** An `Upgrade` entry without a valid version. */
class MalformedUpgrade extends Schema.TaggedError<MalformedUpgrade>()("MalformedUpgrade", {
  bytes: Schema.Natural
}) {
  override get message() {
    return `Cannot decode an upgrade of the machine's version: expected a version in 8 bytes, got ${this.bytes} bytes`
  }
}

/** Decodes the version; throws {@link MalformedUpgrade}. */
export const fromPayload = (payload: Uint8Array): number => {
  const bytes = payload.byteLength
  const version =
    bytes === versionBytes ? new DataView(payload.buffer, payload.byteOffset).getFloat64(0, true) : NaN
  if (!Number.isSafeInteger(version) || version < removed) throw new MalformedUpgrade({ bytes })
  return version
}

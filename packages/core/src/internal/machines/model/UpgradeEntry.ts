/**
 * The payload of an `Upgrade` entry: the new version of the entry's state machine, as a little-endian
 * float64.
 *
 * The entry has two more uses. A state machine is created by its first entry, so an upgrade to the version at
 * which it begins just creates it. And an upgrade to the version `removed` removes it.
 */
import * as Schema from "effect/Schema"

/** Takes the place of the version in an entry that removes the state machine. */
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

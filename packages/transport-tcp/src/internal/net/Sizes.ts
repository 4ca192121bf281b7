import * as ByteSize from "effect/ByteSize"

/** An option such as `"64 MiB"` in bytes. The default is an argument because `??` on this type is too complex for the compiler. */
export const toBytes = (size: ByteSize.Input | undefined, byDefault: ByteSize.ByteSize): number =>
  ByteSize.toNumberUnsafe(size === undefined ? byDefault : ByteSize.fromInputUnsafe(size))

/**
 * Words that look like prose, but are part of a stored format. **Never reword them.**
 *
 * Most of them make up signatures (stored descriptions of Schemas; see `state/SchemaSignature.ts`).
 * Signatures are stored in data directories, hashed into snapshots and backups, and compared in handshakes. A
 * release with different words would refuse all existing data, and all nodes that use the present words. For
 * the same reason, the paths in a signature, and the names of Effect's types and checks in it, must not
 * change either.
 */
export const formatWords = {
  optional: "optional",
  fieldId: "fieldId",
  encodedAs: "encoded as",
  sameAs: "the same as",
  filter: "filter",
  class: "Class",
  enum: "Enum",
  struct: "Struct",
  array: "Array",
  union: "Union",
  oneOf: "Union oneOf",
  structure: "Structure",
  database: "a database",
  method: "a method",
  beforeCodec: "with a",
  afterCodec: "codec",
  // These go into the digest of a call, by which a retry with the same idempotency key is recognized.
  bytes: "bytes",
  pattern: "pattern",
  redacted: "redacted"
} as const

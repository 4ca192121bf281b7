/**
 * Words that look like prose, but are a format. **Never reword them.**
 *
 * They make up the signatures of Schemas, which are stored in data directories, hashed into snapshots and
 * backups, and compared in handshakes. A release with other words would refuse the data and the nodes of
 * every earlier release. The paths in a signature, and the names of Effect's types and checks, are a format
 * too.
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

import * as Schema from "effect/Schema"

export class ObjectStoreError extends Schema.TaggedError<ObjectStoreError>()("ObjectStoreError", {
  reason: Schema.Literals(["NotFound", "Misconfigured", "Unavailable"]),
  message: Schema.String
}) {}

export const notFound = (url: string, key: string): ObjectStoreError =>
  new ObjectStoreError({ reason: "NotFound", message: `The archive ${url} has no object ${key}.` })

/**
 * The forms that the methods of a state machine have had in its versions.
 *
 * A method stays the same from one version to the next if its name and the signatures of its Schemas do. Otherwise the next
 * version has a new variant, and keeps the earlier one for the clients that still send it.
 */
import * as Signature from "../../raft/model/Signature.ts"
import { payloadOf } from "./Codecs.ts"
import type { AnySchemas, Variant, Variants } from "./Machine.ts"
import * as SchemaSignature from "../state/SchemaSignature.ts"

/** The variants of one kind of method in `version`, after those of the version before it. */
export const next = (
  previous: Variants | undefined,
  version: number,
  methods: Readonly<Record<string, AnySchemas>>
): Variants => {
  const variants = new Map<string, Variant>()
  for (const [name, schemas] of Object.entries(methods)) {
    const before = previous?.get(name)
    const isSame =
      before !== undefined &&
      Signature.difference(toSignature(name, before.schemas), toSignature(name, schemas)) === undefined
    variants.set(name, { name, schemas, since: isSame ? before.since : version, until: version })
  }
  for (const variant of previous?.values() ?? [])
    if (variants.get(variant.name)?.since !== variant.since)
      variants.set(`${variant.name}@${variant.since}`, variant)
  return variants
}

export const toSignature = (path: string, schemas: AnySchemas): Signature.Signature => ({
  [path]: [
    "a method",
    ...Object.keys(schemas.codecs ?? {})
      .toSorted()
      .map((part) => `with a ${part} codec`)
  ].join(" "),
  ...SchemaSignature.of({
    [`${path}.payload`]: payloadOf(schemas),
    [`${path}.success`]: schemas.success,
    [`${path}.error`]: schemas.error
  })
})

/** `freesSpace` decides whether an entry is applied, so nodes must agree on it. It makes no new variant for clients. */
export const toCommandSignature = (
  path: string,
  command: AnySchemas & { readonly freesSpace?: boolean }
): Signature.Signature => ({
  ...toSignature(path, command),
  ...(command.freesSpace === true && { [`${path}.freesSpace`]: "true" })
})

/**
 * Whether a client with the earlier Schemas reads the later success correctly. The bytes of a value do not name its type, so
 * the only differences may be added fields, and optional ones that are gone.
 */
export const hasCompatibleSuccess = (earlier: AnySchemas, later: AnySchemas): boolean => {
  if (earlier.success === undefined) return true
  const before = toSuccessSignature(earlier)
  const after = toSuccessSignature(later)
  return Object.entries(before).every(
    ([path, type]) => (after[path] ?? (type.startsWith("optional") ? type : "")) === type
  )
}

/** The path of the outermost difference between two payloads, other than an added optional field. */
export const findBreakingChange = (earlier: AnySchemas, later: AnySchemas): string | undefined => {
  const before = SchemaSignature.of({ payload: payloadOf(earlier) })
  const after = Object.entries(SchemaSignature.of({ payload: payloadOf(later) }))
  const added = after.filter(([path, type]) => !(path in before) && type.startsWith("optional"))
  const isAdded = (path: string) =>
    added.some(([field]) => path.startsWith(field) && /^($|[.[(])/.test(path.slice(field.length)))
  return Signature.difference(before, Object.fromEntries(after.filter(([path]) => !isAdded(path))))?.path
}

const toSuccessSignature = ({ codecs, success }: AnySchemas): Signature.Signature => ({
  codec: String(codecs?.success !== undefined),
  success: "none",
  ...SchemaSignature.of({ success })
})

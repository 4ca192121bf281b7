/**
 * Computes the signatures of a whole state machine, for `Compiler`. A _signature_ maps the path of each part
 * of the machine's Schemas to a description of its type (see `SchemaSignature`), so that two binaries can be
 * compared. Signatures are stored, so their paths and texts must not change.
 */
import { formatWords } from "../model/FormatWords.ts"
import * as Signature from "../model/Signature.ts"
import * as SchemaSignature from "../state/SchemaSignature.ts"
import { payloadOf } from "./Codecs.ts"
import { type AnyDefinition, type AnySchemas, isDatabase, isSchema, type Machine } from "./Machine.ts"

/** See `Machine.signatures`. The list is computed at first use. */
export const makeSignatureList = (definition: AnyDefinition, version: number): Machine["signatures"] => {
  const previous = definition.previous?.internals.machine
  let signatures: ReadonlyArray<Signature.Signature | null> | undefined
  return () => {
    if (signatures !== undefined) return signatures
    // Without a previous class, all earlier versions have been deleted.
    const earlier = previous?.signatures() ?? Array.from({ length: version }, () => null)
    signatures = [...earlier, isDatabase(definition) ? databaseSignature : toSignature(definition)]
    return signatures
  }
}

/**
 * The signature of every SQL machine. It describes no Schemas, because those may change in each release. It
 * only keeps a database from being taken for an in-memory state.
 */
const databaseSignature: Signature.Signature = { state: formatWords.database }

/**
 * Describes what must not change within a version of an in-memory machine: its state, commands and jobs.
 * Queries and streams are left out, because they are not replicated.
 */
const toSignature = ({ commands, jobs = {}, state }: AnyDefinition): Signature.Signature => {
  const ofMethods = [
    ...Object.entries(commands).map(([tag, schemas]) => toCommandSignature(`commands.${tag}`, schemas)),
    ...Object.entries(jobs).map(([tag, schemas]) => toMethodSignature(`jobs.${tag}`, schemas))
  ]
  const signature: Signature.Signature = isSchema(state)
    ? SchemaSignature.of({ state })
    : { state: state.signature ?? formatWords.structure }
  for (const ofMethod of ofMethods) Object.assign(signature, ofMethod)
  return signature
}

/** A hash of the Schemas of all methods and jobs, as eight hexadecimal digits. */
export const hashApi = (variants: Machine["variants"]): string => {
  const signature: Signature.Signature = {}
  for (const [kind, methods] of Object.entries(variants))
    for (const [tag, { schemas }] of methods)
      Object.assign(signature, toMethodSignature(`${kind}.${tag}`, schemas))
  return Signature.hash(signature).toString(16).padStart(8, "0")
}

/** The signature of a method's Schemas, with `path` as the beginning of all its paths. */
const toMethodSignature = (path: string, schemas: AnySchemas): Signature.Signature => ({
  [path]: describeCodecs(schemas),
  ...SchemaSignature.of({
    [`${path}.payload`]: payloadOf(schemas),
    [`${path}.success`]: schemas.success,
    [`${path}.error`]: schemas.error
  })
})

/** Such as "a method with a payload codec". Signatures are stored, so this text must not change. */
const describeCodecs = ({ codecs = {} }: AnySchemas): string =>
  [
    formatWords.method,
    ...Object.keys(codecs)
      .toSorted()
      .map((part) => `${formatWords.beforeCodec} ${part} ${formatWords.afterCodec}`)
  ].join(" ")

/**
 * Like `toMethodSignature`, with the flag `freesSpace`. That flag decides whether an entry is applied while
 * the machine is over its quota, so all nodes must agree on it. It does not concern clients, so changing it
 * begins no new variant (see `Variants.ts`).
 */
const toCommandSignature = (
  path: string,
  command: AnySchemas & { readonly freesSpace?: boolean }
): Signature.Signature => ({
  ...toMethodSignature(path, command),
  ...(command.freesSpace === true && { [`${path}.freesSpace`]: "true" })
})

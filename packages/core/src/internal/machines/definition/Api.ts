/** A machine on disk has no versions. Its API is the set of methods and jobs that this binary has, with their Schemas. */
import * as Record from "effect/Record"
import { messageOf } from "../../../RaftError.ts"
import * as Signature from "../model/Signature.ts"
import * as Codecs from "./Codecs.ts"
import * as JsonFormat from "./JsonFormat.ts"
import type { Machine, MethodKind, Api } from "./Machine.ts"
import { LimitExceeded } from "./PayloadLimits.ts"
import * as Variants from "./Variants.ts"

export const make = (
  name: string,
  versions: { readonly first: number; readonly last: number },
  variants: Machine["variants"]
): Api => {
  let hash: string | undefined
  let codecs: Pick<Machine, MethodKind> | undefined
  return {
    hash: () => (hash ??= computeHash(variants)),
    findMismatch: (kind, bytes) => {
      codecs ??= Record.map(variants, (methods, each) =>
        Codecs.ofMethods(name, each, versions, methods, JsonFormat.exact)
      )
      try {
        codecs[kind].decode(bytes)
        return undefined
      } catch (cause) {
        // No release accepts these bytes, which the ordinary codec reports.
        return cause instanceof SyntaxError || cause instanceof LimitExceeded ? undefined : messageOf(cause)
      }
    }
  }
}

const computeHash = (variants: Machine["variants"]): string => {
  const signature: Signature.Signature = {}
  for (const [kind, methods] of Object.entries(variants))
    for (const [tag, { schemas }] of methods)
      Object.assign(signature, Variants.toSignature(`${kind}.${tag}`, schemas))
  return Signature.hash(signature).toString(16).padStart(8, "0")
}

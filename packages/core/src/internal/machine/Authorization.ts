/** Decides what a caller may do, by the `authorize` hook and the roles in a state machine's definition. */
import type * as Caller from "../../Caller.ts"
import * as CertificateRole from "../../CertificateRole.ts"
import { type AccessDenied, Forbidden, type VersionNotActive } from "../../RaftError.ts"
import { sessionCall, type Tagged } from "../model/Handler.ts"
import type { AppliedState, StateAt } from "../model/AppliedState.ts"
import { isBuiltIn, type Machine } from "./Machine.ts"
import * as Versions from "./Versions.ts"

/** Why a caller may not use a method, or without one, the whole node. The hook is that of the state's version. */
export const checkAccess = (
  machine: Machine,
  { state, version }: Omit<StateAt<unknown>, "index">,
  caller: Caller.Caller,
  method?: () => Tagged | undefined
): AccessDenied | VersionNotActive | undefined => {
  const { authorize } = Versions.at(machine, version).definition
  // Without the call first, so that it need not be decoded for a caller who may do everything.
  const denial = authorize?.(state, caller)
  const asked = denial && method?.()
  // A hook that allows all calls of a signed-in user must not thereby allow arbitrary SQL.
  if (asked === undefined || isBuiltIn(asked._tag)) return denial
  if (asked === sessionCall) return authorize?.(state, caller, asked)
  const call = Versions.callAt(machine, version, asked)
  // The hook of another version would not understand the payload.
  return call === undefined
    ? (Versions.checkActive(machine, version, asked) ?? denial)
    : authorize?.(state, caller, call)
}

/** Why a certificate's role does not suffice for a query. */
export const checkQueryRole = (role: CertificateRole.CertificateRole, query: Tagged): Forbidden | undefined =>
  isBuiltIn(query._tag) && !CertificateRole.includes(role, "operator")
    ? new Forbidden({ role, needed: "operator" })
    : undefined

/**
 * Why a caller may not propose a command or a `sessionCall`, for a machine with `hasGuard`. It keeps denied commands out of the
 * log; `runHandler` checks again. `call` is evaluated only if it is needed.
 */
export const checkProposal = (
  machine: Machine,
  applied: AppliedState,
  caller: Caller.Caller,
  call: () => Tagged
): AccessDenied | Forbidden | VersionNotActive | undefined => {
  const { role } = caller
  if (role !== undefined) {
    const needed = Versions.findCommand(machine, call()._tag)?.role ?? "writer"
    if (!CertificateRole.includes(role, needed)) return new Forbidden({ role, needed })
  }
  return checkAccess(machine, applied.current, caller, call)
}

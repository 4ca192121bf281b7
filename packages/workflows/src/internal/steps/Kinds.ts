/**
 * Says when a step may be left without a result. A step whose attempt has failed or was cut off may still
 * have done its work: a provider can charge a card, and then lose its reply. To leave such a step behind is
 * to _give it up_, and the step's _kind_ says whether that is safe.
 *
 * ```text
 * kind         option       an interrupt                 after the last attempt
 * Abortable    abortable    cuts off the attempt         the step dies
 * Undoable     undo         prevents the next attempt    the step dies
 * MustFinish   neither      waits for the result         the workflow waits for an operator's retry
 * ```
 */

export type Kind = "Abortable" | "Undoable" | "MustFinish"

export const toKind = (options: { readonly isAbortable: boolean; readonly hasUndo: boolean }): Kind => {
  if (options.isAbortable) return "Abortable"
  return options.hasUndo ? "Undoable" : "MustFinish"
}

export const mayGiveUp = (kind: Kind): boolean => kind !== "MustFinish"
